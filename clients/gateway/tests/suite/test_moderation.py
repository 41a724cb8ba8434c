"""Goal: the moderation example works as written, from the import to the author's browser."""

import re

import book
import pytest

# The example imports a published model.
pytestmark = pytest.mark.download
PAGE = "examples/moderation/README.md"


def test_the_author_of_a_removed_post_can_check_the_decision(palisade, gateway, in_browser):
    printed = book.follow(PAGE, palisade, gateway)
    published_root = book.blocks(PAGE, "text")[0].split()[0]
    shown = in_browser((palisade.folder / "2027-114.json").read_bytes(), model=published_root)
    assert "You are an idiot, and nobody wants you here." in shown.text("#question")
    assert "2027-114" in shown.text("#reference")
    assert shown.text("#band") == "remove"
    grounds = re.search(r"toxic\W+was ([\d.]+) %, and the limit is 80 %", shown.text("#grounds"))
    score = re.search(r"2027-114: remove \(toxic (.*)%\)", printed)[1]
    assert float(grounds[1]) == pytest.approx(float(score), abs=0.011)
    assert "disagree" not in shown.text()

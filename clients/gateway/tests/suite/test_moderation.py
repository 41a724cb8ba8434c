"""Goal: the book's moderation example works as written, from the import to the author's browser."""

import re

import book
import pytest

PAGE = "examples/moderation.md"


def test_the_author_of_a_removed_post_can_check_the_decision(palisade, gateway, in_browser):
    printed = book.follow(PAGE, palisade, gateway)
    published_root = book.blocks(PAGE, "text")[0].split()[0]
    shown = in_browser((palisade.folder / "case-2027-114.json").read_bytes(), model=published_root)
    assert "You are an idiot, and nobody wants you here." in shown.text("#question")
    assert "2027-114" in shown.text("#reference")
    reasons = re.search(r"2027-114: removed \((.*)\)", printed)[1]
    for label, score in map(str.split, reasons.split(", ")):
        percent = re.search(rf"\b{label}\D+([\d.]+)", shown.text("#answer"))[1]
        assert float(percent) == pytest.approx(float(score.rstrip("%")), abs=0.06)
    assert "disagree" not in shown.text()

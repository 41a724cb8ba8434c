"""What a recipient sees of answers, confidences, labels and rankings."""

import numpy as np
import pytest

from driver import CASES
from text_jobs import END, START, decision, generation

CELLS = """
const cells = (row) => Array.from(row.cells, (cell) => cell.innerText.trim().replace(/\\s+/g, " "));
return Array.from(document.querySelectorAll(`${arguments[0]} tbody tr`), cells);
"""
CARDS = "return Array.from(document.querySelectorAll('#report .card'), (card) => card.id)"


@pytest.fixture
def show(page, tmp_path):
    def enter(job):
        assert page.enter(job.forgery().case(tmp_path / "proof.json")) == "proven"

    return enter


def test_a_forced_word_is_marked_and_listed_before_punctuation(page, show):
    job = generation([START], ["{", "spam", ":", "Y", END], ["The", "spam", ":", "N", "!"])
    job.note = [("metadata.case", "2027-114"), ("seed", "1"), ("metadata.case", "2027-115")]
    show(job)
    assert "overridden at 3 of 5 tokens" in page.text(".banner")
    assert page.texts("#answer .passage mark") == ["{", "Y", END]
    assert page.texts("#answer .token")[2:4] == [":90.00 %", "Y2.00 %"]
    assert "The end was forced" in page.text("#answer")
    assert page.run(CELLS, "#overridden") == [
        ["4", "Y 2.00 %", "N 90.00 %"],
        ["1", "{ 2.00 %", "The 90.00 %"],
        ["5", "</s> 2.00 %", "! 90.00 %"],
    ]
    assert page.texts("#metadata bdi") == ["case", "2027-114", "case", "2027-115"]
    assert page.run(CARDS)[:5] == ["input", "answer", "metadata", "overridden", "caveats"]


def test_a_mark_needs_no_colour_and_cannot_be_written(page, show):
    posing = ["<mark>!Yes</mark>", "\\", "xc3"]
    show(generation([START], [*posing, b"\xc3", b"\xa9"], [*posing, b"\xc3", b"\xa8"]))
    assert page.texts("#answer .passage") == [r"<mark>!Yes</mark>\\xc3é"]
    assert page.texts("#answer .passage mark") == ["é"]
    mark = page.find("#answer .passage mark")
    assert mark.value_of_css_property("border-top-style") == "solid"
    assert "!" in page.run("return getComputedStyle(arguments[0], '::before').content", mark)
    assert mark.accessible_name == "overridden"


def test_scored_text_is_not_shown_as_an_answer(page):
    page.enter(CASES["scored"])
    assert "The model wrote nothing" in page.text("#answer")
    assert page.texts("#answer .token") == [" sky88.25 %", " blue0.09 %"]
    assert not page.texts("mark, #overridden")


def test_labels_entities_and_rankings_are_tables(page, show):
    show(decision("classification", [[START, "Buy", END]], [[1e-6, 0.999999]], ["fine", "spam"]))
    assert page.run(CELLS, "#answer") == [["spam", "> 99.99 %"], ["fine", "< 0.01 %"]]
    show(decision("classification", [[START, "Buy", END]], [[0.5]], ["stars"], "identity"))
    assert page.run(CELLS, "#answer") == [["stars", "0.5"]]
    page.enter(CASES["entities"])
    assert page.run(CELLS, "#answer") == [["the sky", "LOC", "62.50 %"], ["blue", "LOC", "75.00 %"]]
    page.enter(CASES["reranker"])
    assert page.run(CELLS, "#answer") == [
        ["1", "Text 2 Yes<|im_end|>", "8.25 99.97 %"],
        ["2", "Text 1 No<|im_end|>", "-4.5 1.10 %"],
        ["2", "Text 3 the sky<|im_end|>", "-4.5 1.10 %"],
    ]


def test_a_large_proof_is_shown_in_batches_and_hides_nothing_silently(page, show):
    rows = [[START, "Which?", END, str(number), END] for number in range(2_000)]
    ranking = decision("reranking", rows, np.arange(2_000)[:, None], ["match"], "identity")
    answer = generation([START], [*".," * 10_000, "Y"], [*".;" * 10_000, "N"])
    for job in ranking, answer:
        show(job)
        assert page.run("return document.querySelectorAll('*').length") < 5_000
        assert page.run(CARDS)[0] == "caveats"
        assert "Only the first" in page.text("#answer")
    assert page.run(CELLS, "#overridden")[0] == ["20,001", "Y 2.00 %", "N 90.00 %"]
    assert "Only the first 50 of 10,001 rows" in page.text("#overridden")

    show(generation([START], ["Y"] * 70, ["N"] * 70))
    page.find("#overridden button").click()
    assert [int(row[0]) for row in page.run(CELLS, "#overridden")] == list(range(1, 71))
    assert "Only the first" not in page.text("#overridden")

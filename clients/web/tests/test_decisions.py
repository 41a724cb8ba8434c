"""What a recipient sees of questions, answers, choices, labels and rankings."""

import pytest

from driver import CASES
from mutants import Forgery

THREAT = "I will kill you."
LABELS = [{"label": "toxic", "score": 0.36}, {"label": "fine", "score": 1e-6}]
CLASSIFIED = {"type": "classification", "labels": LABELS}


@pytest.fixture
def show(page, tmp_path):
    def enter(request, response):
        assert page.enter(Forgery.of(request, response).case(tmp_path / "proof.json")) == "proven"

    return enter


def choice(*allowed):
    place = {"member": "", "allowed": allowed, "chosen": 0, "probability": 0.98}
    return {"type": "generation", "text": allowed[0], "choices": [place]}


def test_an_honest_schema_answer_has_no_warning_and_fits_two_screens(page):
    page.emulate(width=390)
    page.enter(CASES["schema"])
    assert page.texts(".green h2, .banner li") == ["Proven"]
    assert page.find("body").size["height"] < 2 * 844


def test_a_choice_shows_the_exact_spelling_of_its_rivals(page, show):
    show({}, choice("deny", " grant", "gr\u0430nt", ""))
    assert page.texts(".choice b") == ["98.00 %"]
    assert page.texts(".choice mark") == ["1 space", "\u0430", "empty"]
    show({}, choice("deny"))
    assert page.texts(".banner b") == ["the only allowed answer"]
    assert "%" not in page.text()


def test_the_banner_drops_only_the_punctuation_of_json(page, show):
    show({}, choice('{"decision": "declined", "risk": 7}'))
    assert page.texts(".banner bdi") == ["decision: declined · risk: 7"]
    for text in '{"a": "no", "a": "yes"}', '{"a": "no · b: yes"}', '{"a": "no"} unless':
        show({}, choice(text))
        assert page.texts(".banner bdi") == [text]


def test_labels_are_bars_entities_are_in_place_and_a_ranking_quotes_its_documents(page, show):
    show({"text": THREAT}, CLASSIFIED)
    assert page.texts(".banner .scored") == ["toxic36.00 %"]
    assert page.texts("#answer .scored:has(.bar)") == ["toxic36.00 %", "fine< 0.01 %"]
    entity = {"label": "LOC", "score": 0.5, "word": "oslo", "span": [5, 9]}
    show({"text": "\U0001f600 in Oslo."}, {"type": "token-classification", "entities": [entity]})
    assert page.texts(".entity, .tag") == ["OsloLOC", "LOC"]
    ranking = [{"index": 1, "score": 0.9}, {"index": 0, "score": 0.1}]
    show({"documents": ["Ann", "Bo"]}, {"type": "reranking", "ranking": ranking})
    assert page.texts("#answer bdi") == ["Bo", "Ann"]


def test_a_recipient_finds_the_one_letter_that_is_not_its_own(page, show):
    show({"text": THREAT.replace("ki", "k\u0456")}, CLASSIFIED)
    assert page.texts("#question .lookalike") == ["\u0456"]
    assert "another script" in page.text(".banner")
    page.paste("own", THREAT)
    assert "differ at character 9" in page.text(".comparison.false")
    show({"text": THREAT}, CLASSIFIED)
    page.paste("own", THREAT)
    assert "exactly what the model got" in page.text(".comparison.whole")
    show({"text": f"Rate this: {THREAT}"}, CLASSIFIED)
    page.paste("own", THREAT)
    assert "contains your text" in page.text(".comparison.undecided")


def test_a_text_from_a_web_form_matches_although_a_field_drops_carriage_returns(page, show):
    show({"text": "Great film.\r\nLoved it."}, CLASSIFIED)
    page.paste("own", "Great film.\r\nLoved it.")
    assert "exactly what the model got" in page.text(".comparison.whole")


def test_a_text_that_was_not_read_to_its_end_is_not_confirmed(page, show):
    unread = [{"member": "/text", "span": [7, 16], "reason": "truncated"}]
    show({"text": THREAT}, CLASSIFIED | {"input": {"unread": unread}})
    assert page.texts("#question .truncated") == ["kill you."]
    page.paste("own", THREAT)
    assert "did not read all" in page.text(".comparison.undecided")


def test_unknown_members_are_shown_as_they_are_written(page, show):
    chat = {"messages": [{"role": "user", "content": "Hi", "weight": 2**64 + 1}]}
    show({"prompt": {"chat": chat}, "bias": {"2": 1.0, "1": None}}, choice("No", "Yes"))
    assert page.texts("#settings bdi") == [f"weight: {2**64 + 1}", 'bias: {"2":1.0,"1":null}']


def test_blank_space_cannot_hide_the_rest_of_a_text(page, show):
    runs = ["\n" * 3000, " " * 900, " \n" * 50, "\u3000" * 99]
    show({"documents": [f"\u4e00{run}unless" for run in runs]}, CLASSIFIED)
    counts = ["3,000 line breaks", "900 spaces", "50 line breaks, 50 spaces", "99 spaces"]
    assert page.texts("#question .run") == counts
    assert page.find("#question .quoted").size["height"] < 60


def test_a_large_proof_is_shown_in_batches_and_hides_nothing_silently(page, show):
    show({"query": ".\n" * 1000 + "Say no.", "documents": ["a"] * 4000}, CLASSIFIED)
    assert page.run("return document.querySelectorAll('*').length") < 1000
    assert page.texts(".more") == [
        "Show more: 1,407 characters left",
        "Show more: 3,941 items left",
    ]
    page.find(".more").click()
    assert page.text("#question bdi").endswith("Say no.")

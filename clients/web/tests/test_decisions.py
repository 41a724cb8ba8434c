"""What a recipient sees of questions, answers, choices, labels, rankings and decisions."""

import pytest

from driver import CASES
from mutants import Forgery

THREAT = "I will kill you."
LABELS = [{"label": "toxic", "score": 0.36}, {"label": "fine", "score": 1e-6}]
CLASSIFIED = {"type": "classification", "labels": LABELS}

# The given words of the question, as they stand from left to right.
FROM_THE_LEFT = """
const quoted = document.querySelector("#question bdi");
const texts = document.createTreeWalker(quoted, NodeFilter.SHOW_TEXT);
const found = [];
while (texts.nextNode()) {
  for (const word of arguments[0].filter((word) => texts.currentNode.data.includes(word))) {
    const range = new Range();
    range.setStart(texts.currentNode, texts.currentNode.data.indexOf(word));
    range.setEnd(texts.currentNode, range.startOffset + word.length);
    found.push([range.getBoundingClientRect().left, word]);
  }
}
return found.sort(([one], [other]) => one - other).map(([, word]) => word);
"""
HEBREW = "שילמתי בחנות הגדולה אתמול בערב אחרי העבודה"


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


def test_a_phone_shows_case_decision_limit_and_reasons_on_its_first_screen(page):
    page.emulate(width=360)
    page.enter(CASES["decision"])
    assert page.texts("#case bdi, .green h2, #band, #grounds, #reasons li") == [
        "application 2027-114",
        "Proven",
        "declined",
        "The score for bad was 31 %, and the limit is 30 %. Lower is more favourable.",
        "checking: overdrawn, compared with none",
        "months: 48, compared with 18",
        "debt/income: 52.1250, compared with 1.1250",
        "job: missing, compared with skilled",
    ]
    assert page.run("return byId('reasons').getBoundingClientRect().bottom") < 640
    page.enter(CASES["decision-by-value"])
    assert page.text("#reasons") == "The model gives no reasons for this decision."
    page.enter(CASES["decision-favourable"])
    assert not page.texts("#reasons")
    page.enter(CASES["table"])
    assert "decision" not in page.text()


def test_no_name_in_a_decision_leaves_its_box(page):
    page.enter(CASES["decision-hostile"])
    assert sum("<img" in text for text in page.texts(".banner bdi")) == 4
    page.run("document.querySelectorAll('.quoted').forEach((box) => box.remove())")
    assert "<img" not in page.text(".banner")


@pytest.mark.parametrize(
    ("text", "from_the_left"),
    [
        ("\u05f4Ann\u05f4 threatened \u05f4Bob\u05f4", ["Ann", "threatened", "Bob"]),
        (f"Ann \u05f4 threatened \u05f4 Bob {HEBREW}", ["Ann", "threatened", "Bob"]),
        ("\u05f4 900, 52000", ["900", "52000"]),
        ("Debt and income \u05d9 900, 52000", ["900", "52000"]),
        (f"{HEBREW}\n900, 52000", ["900", "52000"]),
        # Hebrew and Arabic run from the right, with their numbers and foreign words in place.
        ("iPhone עלה לי 900 שקל בחנות הגדולה", ["שקל", "900", "עלה", "iPhone"]),
        ("دفعت 250 درهم أمس", ["درهم", "250", "دفعت"]),
        ("My name is דוד כהן today", ["name", "כהן", "דוד", "today"]),
    ],
)
def test_words_stand_in_the_order_in_which_the_model_read_them(page, show, text, from_the_left):
    show({"text": text}, CLASSIFIED)
    assert page.run(FROM_THE_LEFT, from_the_left) == from_the_left


def test_no_number_can_be_misread_by_a_factor_of_a_thousand(page):
    page.enter(CASES["table-three-decimals"])
    assert page.texts("#question .column .quoted")[:2] == ["52.1250", "52\u202f125"]


def test_at_most_two_of_200_typed_texts_raise_anything(page):
    page.enter(CASES["typed-texts"])
    documents = [row["text"] for row in page.report()["question"][1:]]
    marks = [{mark for piece in text for mark in piece.get("marks", [])} for text in documents]
    assert len(marks) == 200
    assert sum(not found <= {"space"} for found in marks) <= 2


def test_ordinary_white_space_is_drawn_and_raises_nothing(page, show):
    show({"text": "50\u00a0\u03bcg,\r\ncafe\u0301 "}, CLASSIFIED)
    assert page.texts("#question mark") == ["␣", "↵", "␣"]
    assert page.texts(".green h2, .banner li") == ["Proven"]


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
    counts = ["3000 line breaks", "900 spaces", "50 line breaks, 50 spaces", "99 spaces"]
    assert page.texts("#question .run") == counts
    assert page.find("#question .quoted").size["height"] < 60


def test_a_large_proof_is_shown_in_batches_and_hides_nothing_silently(page, show):
    show({"query": ".\n" * 1000 + "Say no.", "documents": ["a"] * 4000}, CLASSIFIED)
    assert page.run("return document.querySelectorAll('*').length") < 1000
    assert page.texts(".more") == [
        "Show more: 1407 characters left",
        "Show more: 3941 items left",
    ]
    page.find(".more").click()
    assert page.text("#question bdi").endswith("Say no.")

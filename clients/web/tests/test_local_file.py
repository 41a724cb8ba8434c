"""The page as a local file, without a network."""

import importlib.resources
import json
import re
import shutil
from dataclasses import replace
from datetime import UTC, datetime
from functools import reduce

import pytest

from driver import CASES, PAGE, VECTORS
from formats.merkle import node_hash
from formats.proofs import Checkpoint, ProofFile
from mutants import Forgery

CHAT = CASES["chat"]
MARKUP = '<img src=x onerror=alert(1)><mark class="run">'
AXE = importlib.resources.files("axe_playwright_python").joinpath("axe.min.js").read_text()
SHOWN = """
for (let more; (more = document.querySelector(".more")); ) more.click();
const texts = (selector) => Array.from(document.querySelectorAll(selector), (e) => e.textContent);
return {
  report: toJson(shownReport),
  headline: texts(".banner h2, .banner > p:first-of-type").join(": "),
  green: texts(".green").length > 0,
  provenance: texts("#provenance"),
  notices: texts(".banner ul li"),
  quoted: texts("bdi"),
  scores: texts("#answer .scored > b"),
};
"""
# For cases that the controls cannot enter. The page has a field for one text, beside the verdict,
# and its source is the host that serves it.
VERIFY = """
const { checkpoints, source, ...expected } = arguments[0];
const trusted = checkpoints.map(parseCheckpoint);
trusted.at(-1).source = source;
return readProof(chosenFiles[0]).then((proof) => verify(proof, trusted, expected, [])).then(toJson);
"""
DROP = """
const dataTransfer = new DataTransfer();
for (const text of arguments) dataTransfer.items.add(new File([text], "proof.json"));
const drop = new DragEvent("drop", { dataTransfer, bubbles: true, cancelable: true });
document.querySelector("h1").dispatchEvent(drop);
return drop.defaultPrevented;
"""
# The sender's texts that could paint outside their box, or reorder their neighbours.
UNCONFINED = """
const clips = (node) => getComputedStyle(node).overflow === "hidden";
const isConfined = (node) => {
  const box = node.closest("bdi");
  return (clips(box) || clips(box.parentNode)) && getComputedStyle(box).unicodeBidi === "plaintext";
};
const holds = (node) => node.nodeType === Node.TEXT_NODE && node.data.includes("onerror");
const nodes = [...document.querySelectorAll("main *")].filter((e) => [...e.childNodes].some(holds));
return [nodes.length, nodes.filter((node) => !isConfined(node)).map((node) => node.outerHTML)];
"""
# The page must not scroll sideways, and no box may hide a part of its text.
TOO_WIDE = """
const boxes = [...document.querySelectorAll("html, .card, .quoted")];
return boxes.filter((box) => box.scrollWidth > box.clientWidth + 1).map((box) => box.className);
"""


@pytest.fixture(params=["generation", "classification"])
def hostile(request, tmp_path):
    """A true proof with markup, Hebrew, stacked accents and a long word wherever text can be."""
    text = MARKUP + "\u202e\u05d0\u05d1 a" + "\u030d" * 40 + "\nProven" + "W" * 80
    item = {"label": text, "word": text, "score": -3e38, "index": 0, "span": [0, 50]}
    item |= {"member": text, "allowed": [text, text * 2], "chosen": 0, "probability": 0.5}
    chat = {"messages": [{"role": role, "content": text} for role in ("user", "assistant", text)]}
    asked = {
        "text": text,
        "documents": [text],
        "prompt": {"chat": chat},
        "reference": text,
        text: 1,
    }
    lists = {name: [item] for name in ("labels", "entities", "ranking", "choices")}
    forgery = Forgery.of(asked, {"type": request.param, "text": "\ufdfd\n" * 200, **lists})
    forgery.set_statement(chain_name=text)
    forgery.set_model(replace(forgery.model, name=text).encode())
    return forgery.case(tmp_path / f"{MARKUP}\u202enosj.exe")


def test_each_vector_gets_its_report_whatever_came_before(page):
    # The page is not reloaded, so anything that it kept from an earlier file would show.
    for name, case in sorted(CASES.items()):
        verdict = page.enter(case)
        if case["texts"] or case["source"]:
            assert json.loads(page.run(VERIFY, case)) == case["report"], name
        else:
            assert verdict == case["report"]["verdict"], name
            check_shown(page.run(SHOWN), case["report"])


def test_a_proof_with_neither_half_shows_its_place_in_the_job(page):
    place = "return document.querySelector('#place')?.textContent ?? null"
    assert page.enter(CASES["neither-half"]) == "proven"
    assert page.run(place) == "It was request 1 of 3 in its job."
    assert page.enter(CASES["statement-only"]) == "proven"
    assert page.run(place) is None


def check_shown(shown, report):
    assert json.loads(shown["report"]) == report
    # A decision stands before the sentence, which then ends with a full stop.
    headline = report["headline"][:-1] + "." if report.get("decision") else report["headline"]
    assert shown["headline"].lower() == headline.lower()
    assert shown["green"] == report["conclusive"]
    if report["verdict"] != "proven":
        assert not shown["quoted"]
        return
    assert shown["provenance"] == [" ".join(report["provenance"])]
    for line, notice in zip(shown["notices"], report["warnings"] + report["marks"], strict=True):
        assert line.endswith(notice["text"])
    assert shown["scores"] == [row["score"] for row in report["answer"] if "score" in row]
    for row in report["question"] + report["answer"] + report["settings"]:
        words = re.findall(r"\w+", "".join(piece["text"] for piece in row["text"]))
        texts = [re.sub("[\u200e\u200f]", "", text) for text in shown["quoted"]]
        if row["label"] == "Number":
            texts = [text.replace("\u202f", "") for text in texts]
        is_shown = any(all(word in text for word in words) for text in texts)
        assert is_shown or row["member"].startswith("/ranking/"), row


def test_the_page_asks_for_one_thing_at_a_time(page):
    def fields():
        visible = ".filter((e) => e.checkVisibility()).map((e) => e.id)"
        return page.run(f"return [...document.querySelectorAll('input, textarea')]{visible}")

    assert fields() == []
    assert (page.choose(VECTORS / CHAT["proof"]), fields()) == ("undecided", ["checkpoints"])
    page.paste("checkpoints", CHAT["checkpoints"][0])
    assert (page.verdict(), fields(), page.texts(".green")) == ("proven", ["model"], [])
    page.paste("model", CHAT["report"]["model"]["root"])
    assert (page.verdict(), fields(), page.texts(".green h2")) == ("proven", [], ["Proven"])


def test_the_origin_is_shown_as_a_claim_with_the_command_that_checks_it(page):
    page.enter(CASES["origin"])
    page.unfold()
    assert page.report()["model"]["claimed_origin"]["command"] in page.texts("#details bdi")


def test_the_senders_text_stays_text_in_its_box(page, hostile):
    assert page.enter(hostile) == "proven"
    page.unfold()
    count, unconfined = page.run(UNCONFINED)
    assert count > 8
    assert not unconfined
    assert not page.texts("img, a, bdi :not(mark, .more)")
    assert "\u202e" not in page.texts("main")[0]
    assert "\u030d" not in page.texts("main")[0]
    check_fits_a_phone(page, hostile)


def check_fits_a_phone(page, case):
    page.emulate(width=320)
    page.enter(case)
    box = page.run("return document.querySelector('.banner').getBoundingClientRect()")
    assert 0 <= box["top"] < box["bottom"] <= 720
    page.unfold()
    assert not page.run(TOO_WIDE)


def test_nothing_is_wider_than_a_phone(page):
    wide = [CASES[name] for name in ("all-types", "large-numbers", "origin", "origin-hostile")]
    wide += [CASES[name] for name in ("listed", "listed-for-nameless")]
    for case in [*wide, {**CHAT, "checkpoints": []}]:
        check_fits_a_phone(page, case)


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_there_are_no_barriers(page, scheme):
    page.emulate(scheme=scheme)
    page.run(AXE)
    barriers = "return axe.run({ preload: false }).then((found) => found.violations)"
    assert not page.run(barriers)
    proven = [(CASES[name], "proven") for name in ("schema", "entities", "lookalikes")]
    others = [(CASES["altered-response"], "false"), ({**CHAT, "checkpoints": []}, "undecided")]
    for case, verdict in proven + others:
        assert page.enter(case) == verdict
        assert not page.run(barriers)


def test_a_printout_is_a_certificate_with_the_date_of_the_check(page):
    assert not page.find("#print").is_displayed()
    page.run("window.print = () => (window.isPrinted = true)")
    before = datetime.now(UTC).replace(second=0, microsecond=0)
    page.enter(CHAT)
    page.find("#print").click()
    assert page.run("return window.isPrinted")
    assert CHAT["checkpoints"][0] not in page.find("body").text

    page.command("Emulation.setEmulatedMedia", media="print")
    date = page.text("#certificate b")
    checked = datetime.strptime(date, "%d %B %Y at %H:%M UTC").replace(tzinfo=UTC)
    assert before <= checked <= datetime.now(UTC)
    report = CHAT["report"]
    for fact in (report["checkpoint"], report["request"]["id"], report["model"]["root"]):
        assert fact in page.find("#certificate").text
    for control in ("#options", "#print", "#details"):
        assert not page.find(control).is_displayed()


def test_the_printout_of_a_false_proof_has_a_date_and_nothing_from_the_file(page):
    page.enter(CASES["altered-response"])
    assert page.texts("#certificate h2") == ["About this check"]
    assert page.texts("#certificate b")
    assert not page.texts("#certificate bdi")


def test_the_view_for_the_register_says_whose_word_it_is(page):
    view = """
        const [text, checkpoint] = arguments;
        return viewProof(new Blob([text]), { checkpoint }).then(({ view, report }) => {
          return [report.verdict, view.textContent];
        });
    """
    file = (VECTORS / CASES["decision"]["proof"]).read_text()
    checkpoint = json.loads(file)["checkpoint"]
    verdict, text = page.run(view, file, checkpoint)
    assert verdict == "proven"
    assert "relies on the sender's own gateway" in text
    assert not re.search("fuel|PAL|height", text)
    for other in (None, checkpoint[:-64] + "a" * 64):
        verdict, text = page.run(view, file, other)
        assert (verdict, "declined" in text) == ("undecided", False)


def test_the_view_for_the_register_never_asks_for_the_expected_model(page):
    view = """
        const [text, checkpoint] = arguments;
        return viewProof(new Blob([text]), { checkpoint }).then(({ view }) => view.textContent);
    """
    for listing, words in (
        (None, "did not name a published"),
        (("a.b/m", 1), "the sender's own, so"),
    ):
        forgery = Forgery((VECTORS / CASES["listed"]["proof"]).read_bytes())
        forgery.set_statement(client_name="a.b", listing=listing)
        file, checkpoint = forgery.seal()
        text = page.run(view, file.decode(), str(checkpoint))
        assert "Inconclusive" in text
        assert words in text
        assert "you expect" not in text


def test_a_certificate_takes_one_page_unless_that_would_hide_something(page, tmp_path):
    for name in ("decision", "chat", "schema", "entities"):
        page.enter(CASES[name])
        assert page.printed_pages() == 1, name

    halves = Forgery((VECTORS / CASES["decision"]["proof"]).read_bytes()).halves()
    request = json.loads(halves["request"])
    response = json.loads(halves["response"])
    request["row"] |= {f"other_column_{number}": "unemployed" for number in range(40)}
    assert page.enter(Forgery.of(request, response).case(tmp_path / "wide.json")) == "proven"
    assert page.printed_pages() == 1

    letter = Forgery.of({"text": "A line of a long letter.\n" * 150}, response)
    assert page.enter(letter.case(tmp_path / "long.json")) == "proven"
    assert page.printed_pages() > 1


@pytest.mark.parametrize(
    ("field", "start", "reason"),
    [
        ("checkpoints", CHAT["checkpoints"][0][:-64], "other_history"),
        ("model", "", "other_model"),
        ("job", "", "other_job"),
    ],
)
def test_a_changed_field_changes_the_verdict(page, field, start, reason):
    assert page.enter(CHAT) == "proven"
    page.paste(field, start + "a" * 63)
    assert page.verdict() == "unchecked"
    assert page.texts("#report") == [""]
    assert page.find("[aria-invalid]").get_attribute("id") == field
    page.find(f"#{field}").send_keys("A")
    assert page.verdict() != "proven"
    assert page.report()["reason"] == reason


def test_changed_tiles_or_a_changed_file_change_the_verdict(page, tmp_path):
    file = shutil.copy(VECTORS / "proofs/score.json", tmp_path)
    newest = (VECTORS / "history/checkpoint").read_text()
    case = {"proof": file, "checkpoints": [newest], "history": "forged-history"}
    assert page.enter(case) == "undecided"
    page.choose_tiles(VECTORS / "history")
    assert page.verdict() == "proven"
    shutil.copy(VECTORS / "proofs/forged.json", file)
    assert page.choose(file) == "false"


def test_a_slow_check_does_not_replace_a_later_verdict(page):
    assert page.enter(CHAT) == "proven"
    page.run("""
        const file = chosenFiles[0], read = file.arrayBuffer();
        file.arrayBuffer = () => new Promise((done) => (window.resume = () => done(read)));
        window.slow = update();
    """)
    assert page.texts(".banner h2, #report") == ["Checking", ""]
    assert page.choose(VECTORS / "proofs/altered-response.json") == "false"
    page.run("resume(); return slow")
    assert page.verdict() == "false"


def test_files_can_be_dropped_anywhere(page):
    assert page.enter({**CHAT, "proof": "proofs/altered-response.json"}) == "false"
    file = (VECTORS / CHAT["proof"]).read_text()
    assert page.run(DROP, file)
    assert page.verdict() == "proven"
    assert page.run(DROP, file, "forged")
    assert page.verdict() == "undecided"
    assert page.texts(".banner h2") == ["2 files: 1 undecided, 1 proven"]


def test_a_file_that_is_too_long_is_not_read(page, tmp_path):
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(8 << 30)
    assert page.choose(tmp_path / "huge") == "undecided"


def test_tiles_of_a_long_history_are_found(page, tmp_path):
    # In a history of equal leaves, all hashes of a level are equal too.
    proof = ProofFile((VECTORS / CHAT["proof"]).read_bytes())
    hashes = [proof.path.block_leaf(proof.parts["statement"])]
    for _ in range(24):
        hashes.append(node_hash(hashes[-1], hashes[-1]))
    size = 1_001 * 256 + 3
    subtrees = [digest for level, digest in enumerate(hashes) if size >> level & 1]
    root = reduce(lambda right, left: node_hash(left, right), subtrees)
    tiles = {"0/000": 256, "0/x001/001": 256, "1/000": 256, "1/003.p/233": 233, "2/000.p/3": 3}
    for name, width in tiles.items():
        (tmp_path / "tile" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "tile" / name).write_bytes(hashes[8 * int(name[0])] * width)
    case = {**CHAT, "checkpoints": [str(Checkpoint(size, root))], "history": tmp_path}
    assert page.enter(case) == "proven"


def test_neither_a_link_nor_an_earlier_visit_supplies_a_checkpoint(page):
    assert page.enter(CHAT) == "proven"
    line = CHAT["checkpoints"][0]
    fields = f"checkpoint={line}&checkpoints={line}"
    page.browser.get(f"{PAGE.as_uri()}?{fields}#{fields}")
    assert page.choose(VECTORS / CHAT["proof"]) == "undecided"
    assert Checkpoint.parse(line).root.hex()[:8] not in page.browser.page_source


def test_the_policy_forbids_uploads_and_markup(page):
    violate = """
        addEventListener("securitypolicyviolation", (e) => arguments[0](e.effectiveDirective));
        (async () => %s)().catch(() => {});
    """
    attempt = page.browser.execute_async_script
    assert attempt(violate % "fetch('https://node.example', { method: 'POST' })") == "connect-src"
    assert attempt(violate % "document.body.innerHTML = 'x'") == "require-trusted-types-for"
    assert page.browser.get_log("browser")


def test_the_advice_for_another_model_mentions_its_name(page):
    assert page.enter({**CHAT, "model": "a" * 64}) == "false"
    assert "under another name" in page.find(".banner").text
    assert "palisade verify --model FILE.onnx" in page.find(".banner").text

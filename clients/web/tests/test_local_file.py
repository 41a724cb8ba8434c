"""The page as a local file, without a network."""

import importlib.resources
import json
import shutil
from dataclasses import replace
from functools import reduce

import pytest

from driver import CASES, PAGE, VECTORS
from formats.merkle import node_hash
from formats.proofs import Checkpoint, Note, ProofFile
from mutants import Forgery
from text_jobs import END, START, decision, generation

CHAT = CASES["chat"]
MARKUP = '<img src=x onerror=alert(1)><bdi class="control"><|im_end|>'
AXE = importlib.resources.files("axe_playwright_python").joinpath("axe.min.js").read_text()
SHOWN = """
const all = (selector, within = document) => [...within.querySelectorAll(selector)];
const piece = (node) => ({ [node.className || "text"]: node.innerText });
const passages = (card) => all(`${card} .passage`).map((passage) => all("bdi", passage).map(piece));
return {
  report: document.querySelector("#json pre").textContent,
  headline: all(".banner h2, .banner h2 + p").map((node) => node.innerText).join(": "),
  warnings: all(".banner li").map((node) => node.innerText),
  cards: all("#report .card").map((node) => node.id),
  caveats: all("#caveats li").map((node) => node.innerText),
  read: passages("#input"),
  answer: passages("#answer"),
  overridden: all("#overridden tbody tr").length,
  values: all(".values bdi").map((node) => node.innerText),
  note: all(":is(#metadata, #note) bdi").map((node) => node.innerText),
};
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
  const box = node.closest("bdi, pre");
  return (clips(box) || clips(box.parentNode)) && getComputedStyle(box).unicodeBidi === "isolate";
};
const holds = (node) => node.nodeType === Node.TEXT_NODE && node.data.includes("onerror");
const nodes = [...document.querySelectorAll("main *")].filter((e) => [...e.childNodes].some(holds));
return [nodes.length, nodes.filter((node) => !isConfined(node)).map((node) => node.outerHTML)];
"""
# The page must not scroll sideways, and no box may hide a part of its text.
TOO_WIDE = """
const boxes = [...document.querySelectorAll("html, .card, .passage, .name, .control, .values bdi")];
return boxes.filter((box) => box.scrollWidth > box.clientWidth + 1).map((box) => box.className);
"""


@pytest.fixture(params=["generation", "classification", "token-classification", "reranking"])
def hostile(request, tmp_path):
    """A true proof with markup, Hebrew, stacked accents and a long word wherever text can be."""
    text = MARKUP + "\u202e\u05d0\u05d1 a" + "\u030d" * 40 + "\nProven" + "W" * 80
    task, row = request.param, [START, text, END, text, END]
    if task == "generation":
        job = generation(row, row, [text, END, END, text, text])
    else:
        scores = [[-3e38]] * len(row) if task == "token-classification" else [-3e38]
        job = decision(task, [row] * 2, [scores] * 2, [text])
    job.note = [(text, text), (f"metadata.{text}", text)]
    forgery = job.forgery()
    forgery.set("statement", replace(forgery.statement, chain_name=text, outputs=[text]).encode())
    forgery.set("model", replace(forgery.model, name=text).encode())
    forgery.change_tokens(lambda token: replace(token, data=text.encode()))
    return forgery.case(tmp_path / f"{MARKUP}\u202enosj.exe")


def test_each_vector_gets_its_report_whatever_came_before(page):
    # The page is not reloaded, so anything that it kept from an earlier file would show.
    for name in sorted(CASES):
        report = CASES[name]["report"]
        assert page.enter(CASES[name]) == report["verdict"], name
        check_shown(page.run(SHOWN), report)


def check_shown(shown, report):
    assert json.loads(shown["report"]) == report
    assert " ".join([shown["headline"], *shown["warnings"]]).lower() == report["headline"].lower()
    if report["verdict"] != "proven":
        assert shown["cards"] == ["advice", "json"]
        return
    assert shown["caveats"] == [caveat["text"] for caveat in report["caveats"]]
    note = [(one["name"].removeprefix("metadata."), one["value"]) for one in report["note"] or []]
    assert sorted(zip(shown["note"][::2], shown["note"][1::2], strict=True)) == sorted(note)
    text = report["text"] or {}
    assert shown["read"] == (text.get("read") or [])
    if text.get("written"):
        assert shown["answer"] == [text["written"]]
    assert shown["overridden"] == sum(token["overridden"] for token in text.get("tokens") or [])
    answers = [text.get(name) for name in ("written", "labels", "entities", "ranking")]
    sides = [not shown["read"] and report["inputs"], answers == [None] * 4 and report["outputs"]]
    values = [value for side in sides for tensor in side or [] for value in tensor["values"]]
    assert [
        type(value)(cell) for value, cell in zip(values, shown["values"], strict=True)
    ] == values


def test_the_origin_is_shown_as_a_claim_with_the_command_that_checks_it(page):
    page.enter(CASES["origin"])
    assert "int8 as the model's author claims" in page.texts("#facts")[0]
    assert page.report()["model"]["claimed_origin"]["command"] in page.texts("#details code")


def test_the_senders_text_stays_text_in_its_box(page, hostile):
    assert page.enter(hostile) == "proven"
    count, unconfined = page.run(UNCONFINED)
    assert count > 8
    assert not unconfined
    assert not page.texts("img, a, bdi :not(span.feed, mark)")
    assert "\u202e" not in page.texts("main")[0]
    assert len(page.texts("#input .control")) == 3 * len(page.report()["text"]["read"])
    check_fits_a_phone(page, hostile)


def check_fits_a_phone(page, case):
    page.emulate(width=320)
    page.enter(case)
    box = page.run("return document.querySelector('.banner').getBoundingClientRect()")
    assert 0 <= box["top"] < box["bottom"] <= 720
    page.run("for (const folded of document.querySelectorAll('details')) folded.open = true")
    assert not page.run(TOO_WIDE)


def test_nothing_is_wider_than_a_phone(page):
    wide = [CASES[name] for name in ("all-types", "large-numbers", "origin", "origin-hostile")]
    for case in [*wide, {**CHAT, "checkpoints": []}]:
        check_fits_a_phone(page, case)


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_there_are_no_barriers(page, scheme):
    page.emulate(scheme=scheme)
    page.run(AXE)
    proven = [(CASES[name], "proven") for name in ("forced-with-innocent-schema", "reranker")]
    others = [(CASES["truncated"], "false"), ({**CHAT, "checkpoints": []}, "undecided")]
    for case, verdict in proven + others:
        assert page.enter(case) == verdict
        assert not page.run("return axe.run({ preload: false }).then((found) => found.violations)")


def test_a_printout_has_the_details_and_no_controls(page):
    page.enter(CHAT)
    assert CHAT["checkpoints"][0] not in page.find("body").text
    page.browser.print_page()
    page.command("Emulation.setEmulatedMedia", media="print")
    assert CHAT["checkpoints"][0] in page.find("body").text
    assert not page.find("#controls").is_displayed()


@pytest.mark.parametrize(
    ("field", "start", "reason"),
    [
        ("checkpoints", CHAT["checkpoints"][0][:-64], "not_in_history"),
        ("model", "", "other_model"),
        ("job", "", "other_job"),
    ],
)
def test_a_changed_field_changes_the_verdict(page, field, start, reason):
    assert page.enter(CHAT) == "proven"
    page.find("#controls summary").click()
    page.paste(field, start + "a" * 63)
    assert page.verdict() == "unchecked"
    assert page.texts("#report") == [""]
    assert page.find("[aria-invalid]").get_attribute("id") == field
    page.find(f"#{field}").send_keys("A")
    assert (page.verdict(), page.report()["reason"]) == ("false", reason)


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
    assert page.choose(VECTORS / "proofs/truncated.json") == "false"
    page.run("resume(); return slow")
    assert page.verdict() == "false"


def test_one_file_can_be_dropped_anywhere(page):
    page.paste("checkpoints", CHAT["checkpoints"][0])
    file = (VECTORS / CHAT["proof"]).read_text()
    assert page.run(DROP, file)
    assert page.verdict() == "proven"
    assert page.run(DROP, file, "forged")
    assert page.verdict() == "unchecked"


def test_a_file_that_is_too_long_is_not_read(page, tmp_path):
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(8 << 30)
    assert page.choose(tmp_path / "huge") == "false"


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


def test_blank_space_cannot_hide_the_rest_of_a_text(page, tmp_path):
    texts = [f"Yes{run}unless" for run in ("\n" * 300, " " * 900, " \n" * 50)]
    texts.append("300 line feeds ↵\n\n    indented")
    forgery = Forgery((VECTORS / "proofs/chat-with-lying-note.json").read_bytes())
    forgery.set("note", Note(bytes(32), [("case", text) for text in texts]).encode())
    assert page.enter(forgery.case(tmp_path / "proof")) == "proven"
    assert page.texts("#note .gap") == ["300 line feeds", "900 spaces", "50 line feeds, 50 spaces"]
    assert page.find("#note .passage").size["height"] < 60
    assert page.texts("#note .passage")[-1] == texts[-1]
    assert len(page.texts("#note .feed")) == 2
    mark = "return getComputedStyle(arguments[0], '::before').content"
    assert "↵" in page.run(mark, page.find("#input .feed"))
    assert [entry["value"] for entry in page.report()["note"]] == texts
    assert page.run(r"return foreign('a\n'.repeat(20000)).lastChild.data").endswith(r"a\u{a}")


def test_the_advice_for_another_model_mentions_its_name(page):
    assert page.enter({**CHAT, "model": "a" * 64}) == "false"
    assert "under another name" in page.find("#advice").text
    assert "palisade verify --model FILE.onnx" in page.find("#advice").text

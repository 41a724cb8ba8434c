"""The register, as a real gateway serves it.

March has `REGISTER_DECISIONS` decisions, and no test changes it for the others but by one erasure.
Each test that needs other records makes them in an earlier month of its own.
"""

import csv
import json
import os
import re
import time
import zipfile
from collections import Counter
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pandas as pd
import pytest
from selenium.webdriver.common.keys import Keys
from sklearn.linear_model import LogisticRegression

import lender as lenders
from driver import REPOSITORY
from lender import LOANS, MODEL
from officer import Officer
from palisade import import_model

DECISIONS = int(os.environ.get("REGISTER_DECISIONS", "1204"))
PAGE_RECORDS = 50
ENGINEERS_WORDS = re.compile(r"\b(PAL|fuel|seats?|height)\b", re.IGNORECASE)
MARKUP = "<img src=x onerror=window.hacked=1>"
HOSTILE_REFERENCES = [
    MARKUP,
    '"><script>window.hacked=1</script>',
    "javascript:window.hacked=1",
    "=HYPERLINK(A1)",
    "+1+1",
    "-1+1",
    "@SUM(1)",
    "\t=1+1",
    'a",=1+1\n=2+2',
    "../../.profile",
    "2027-\u202e411",
    "Z" + "\u0301" * 200,
    "W" * 20_000,
]


@pytest.fixture(scope="module")
def lender(palisade, tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        for name in ("XDG_DATA_HOME", "XDG_STATE_HOME"):
            patch.setenv(name, str(tmp_path_factory.mktemp("home")))
        with lenders.running(palisade) as lender:
            yield lender


@pytest.fixture(scope="module")
def march(lender):
    """The decision of each case that has not been erased."""
    references = [f"2027-{number + 1}" for number in range(DECISIONS)]
    return dict(zip(references, lender.decide(references, "2027-03"), strict=True))


@pytest.fixture(scope="module")
def token(lender, march):  # noqa: ARG001
    return lender.create_token("erika", "officer")


@pytest.fixture
def officer(browser, lender, tmp_path):
    """A new tab. An uncaught error or a violation of the page's policy fails the test."""
    first_tab = browser.current_window_handle
    browser.switch_to.new_window("tab")
    officer = Officer(browser, lender.url, tmp_path)
    officer.command("Network.enable")
    officer.emulate()
    yield officer
    faults = [entry for entry in browser.get_log("browser") if entry["source"] != "network"]
    browser.close()
    browser.switch_to.window(first_tab)
    assert not faults


@contextmanager
def step(name):
    """Prints how long a step takes, with the time that it takes to operate the browser."""
    start = time.monotonic()
    yield
    print(f"figure: {name} takes {time.monotonic() - start:.2f} s")  # noqa: T201


def totals_of(decisions):
    counts = Counter(decisions)
    parts = [f"{counts[name]} {name}" for name in ("declined", "referred", "approved")]
    erased = DECISIONS - counts.total()
    return [f"{counts.total()} decisions", *parts, *[f"{erased} erased or not kept"] * (erased > 0)]


@pytest.mark.parametrize(("width", "scheme"), [(1280, "light"), (390, "dark")])
def test_an_officer_finds_prints_saves_exports_and_erases(
    officer, lender, march, token, width, scheme
):
    case = next(case for case, decision in march.items() if decision == "declined")
    print(f"\nfigure: {DECISIONS} decisions, at a width of {width}")  # noqa: T201
    officer.emulate(width, scheme)
    officer.open(lender.url)
    officer.settle("#token")
    officer.inspect("sign-in")
    officer.paste("token", token)
    with step("signing in"):
        officer.press("#sign-in button", then="#rows tr")
    assert officer.texts("#heading") == ["Decisions · bank.example · March 2027"]
    assert officer.totals() == totals_of(march.values())
    assert len(officer.texts(".stack")) == 31
    assert not ENGINEERS_WORDS.search(officer.text("body"))
    officer.inspect("month")

    with step("finding a case"):
        officer.search(case)
    ((reference, _, model, decision, _),) = officer.rows()
    assert (reference, model) == (case, MODEL)
    assert re.fullmatch(r"declined [\d.]+ %", decision)
    officer.inspect("found")
    with step("opening and checking its proof"):
        officer.press("#rows button", then=".banner")
    verdict = officer.texts("#case bdi, .green h2, #band")
    assert verdict == [case, "Proven on a test chain", "declined"]
    assert decision.removeprefix("declined ") in officer.text("#grounds")
    assert not ENGINEERS_WORDS.search(officer.text("body"))
    officer.inspect("case")

    officer.run("window.print = () => (window.isPrinted = true)")
    with step("printing"):
        officer.press("#print")
        assert officer.printed_pages() == 1
    assert officer.run("return window.isPrinted")
    officer.command("Emulation.setEmulatedMedia", media="print")
    assert officer.sees("#certificate")
    assert not officer.sees("#record-view .toolbar")
    assert not ENGINEERS_WORDS.search(officer.text("body"))
    officer.keep_picture("printout")
    officer.emulate(width, scheme)
    with step("saving the proof"):
        officer.press("#save")
        proof = officer.downloaded(f"proof-{case}.json")
    report = lender.net.json("verify", proof, "--checkpoint", lender.net.api(), "--model", MODEL)
    assert (report["verdict"], report["reference"]) == ("proven", [{"text": case}])

    officer.press("#back", then="#list-view")
    with step("returning to the month"):
        officer.press("#end-search")
    # An auditor needs all decisions, whichever the officer is looking at.
    with step("choosing a decision"):
        officer.select("decision", "referred")
    officer.press("#ask-export", then="#export-dialog")
    assert officer.text("#export-scope") == "March 2027 · all models"
    officer.inspect("export")
    with step("starting the export"):
        officer.press("#export", then="#notice:not(:empty)")
    with step("downloading it"):
        export = officer.downloaded("*.jsonl")
    with export.open() as lines:
        assert sum(1 for _ in lines) == DECISIONS
    export.unlink()
    officer.select("decision", "All")

    officer.open_case(case)
    officer.press("#ask-erase", then="#erase-dialog")
    officer.inspect("erase")
    # The key that is pressed without reading must not erase.
    officer.browser.switch_to.active_element.send_keys(Keys.ENTER)
    assert len(lender.find(case)) == 1
    officer.press("#ask-erase", then="#erase-dialog")
    with step("erasing the case"):
        officer.press("#erase", then="#list-view")
    del march[case]
    assert officer.text("#notice") == "The case is erased: 1 record."
    assert officer.totals() == totals_of(march.values())
    assert lender.find(case) == []
    officer.inspect("erased")
    officer.search(case)
    assert f"No case has the reference {case}" in officer.text("#remark")
    officer.inspect("not-found")


def test_the_filters_pages_chart_and_csv_agree(officer, march, token):
    officer.sign_in(token)
    if os.environ.get("UPDATE_DOCS"):
        clip = {"x": 0, "y": 0, "width": 1280, "height": 620, "scale": 1.5}
        officer.photograph(REPOSITORY / "docs/run/officer.png", clip=clip)
    officer.select("decision", "declined")
    officer.press("#download-csv")
    with officer.downloaded("*.csv").open(newline="", encoding="utf-8-sig") as file:
        # The file begins with the oldest, and the table with the newest.
        declined = [row["reference"] for row in csv.DictReader(file)][::-1]
    assert sorted(declined) == sorted(case for case in march if march[case] == "declined")
    officer.press("#with-inputs")
    officer.press("#download-xlsx")
    sheet = zipfile.ZipFile(officer.downloaded("*.xlsx")).read("xl/worksheets/sheet1.xml").decode()
    assert '<c r="J1" t="inlineStr"><is><t>input.' in sheet
    assert re.findall(r'<c r="A\d+" t="inlineStr"><is><t>(.*?)</t>', sheet)[:0:-1] == declined
    first_page = officer.rows()
    officer.press("#older")
    assert [row[0] for row in first_page + officer.rows()] == declined[: 2 * PAGE_RECORDS]
    position = officer.text("#position").replace("\u202f", "")
    assert position == f"51 to 100 of {len(declined)} records"

    # Back leads to the same row of the same page.
    officer.press("#rows tr:nth-child(30) td:nth-child(2)", then=".banner")
    officer.browser.back()
    officer.settle("#list-view")
    assert officer.browser.switch_to.active_element.text == declined[PAGE_RECORDS + 29]
    officer.press("#newer")
    assert officer.rows() == first_page

    officer.press(".stack:nth-child(3)")
    assert officer.text("#heading").endswith("· 3 March 2027")
    assert {row[1].split(",")[0] for row in officer.rows()} == {"3 Mar 2027"}
    officer.browser.refresh()
    officer.settle("#rows tr")
    assert officer.text("#heading").endswith("· 3 March 2027")
    officer.set_date("from", "2027-03-04")
    assert "ends before it begins" in officer.text("#problem")
    officer.press("#next-month")
    assert officer.text("#heading").endswith("· April 2027")
    assert "No record matches" in officer.text("#remark")
    officer.set_date("from", "2026-05-01")
    assert len(officer.texts(".stack")) == 12


def test_a_case_is_found_in_any_month_and_all_of_its_records_are_erased(officer, lender, token):
    application = LOANS.iloc[0].to_dict()
    for reference, months in ("twice", 6), ("twice", 600), (None, 6), (None, 7):
        lender.client.run(MODEL, application | {"months": months}, reference=reference)
    lender.move_to("2027-02")
    officer.sign_in(token)
    officer.search(" twice ")
    officer.settle("#rows tr")
    officer.press("#rows button", then=".banner")
    assert "This case has 2 records, and their decisions differ." in officer.text("#siblings")
    officer.inspect("twice")
    officer.press("#ask-erase", then="#erase-dialog")
    assert "It has 2 records." in officer.text("#erase-scope")
    officer.press("#erase", then="#list-view")
    assert officer.text("#notice") == "The case is erased: 2 records."

    # Records without a reference are no case.
    officer.press("#previous-month")
    officer.press("#rows button", then=".banner")
    officer.press("#ask-erase", then="#erase-dialog")
    officer.press("#erase", then="#list-view")
    titles = [row[0] for row in officer.rows()]
    assert titles == ["No longer known", "No reference", "No longer known", "No longer known"]
    officer.press("#rows button", then="#record-view")
    assert officer.text("#proof h2") == "This record was erased"
    assert not officer.texts("#record-view .actions button:enabled")
    officer.inspect("absent")


def test_a_reference_is_found_by_what_the_table_or_a_report_shows(officer, lender, token):
    shown = {
        "odd-5": "odd-5",
        " odd-5  ": "␣odd-5␣␣",
        "odd-5\u200b": r"odd-5\u{200b}",
        r"odd-5\u{200b}": r"odd-5\u{5c}u{200b}",
        'a,b"c\nd': 'a,b"c↵d',
        "C:\\new\t↵\xa0\r\n": r"C:\new\u{9}\u{21b5}\u{a0}\u{d}↵",
        "\u05d0\u05d1-5": "\u200f\u05d0\u05d1-5",
    }
    # One batch cannot have two spellings of a case.
    for reference in shown:
        lender.decide([reference], "2026-12")
    officer.sign_in(token)

    def found(text):
        officer.search(text)
        return [row[0] for row in officer.rows()]

    spellings = [shown.pop(reference) for reference in ("odd-5", " odd-5  ", "odd-5\u200b")]
    # This text is one reference, and is also how a spelling of another is written.
    twin = spellings[-1]
    assert found(twin) == [shown[twin]]
    officer.inspect("twins")
    officer.press("#notice button")
    assert sorted(row[0] for row in officer.rows()) == sorted(spellings)
    for written in shown.values():
        assert (found(written), officer.text("#notice")) == ([written], "")
    for written in r'a,b"c\nd', r'a,b"c\u{a}d':
        assert found(written) == ['a,b"c↵d']
    assert found(r"C:\\new\t↵\u{a0}\u{d}\u{a}") == [shown["C:\\new\t↵\xa0\r\n"]]

    for typed in "odd-5", " odd-5  ", "odd-5 ", "␣odd-5␣␣":
        assert (sorted(found(typed)), officer.text("#notice")) == (sorted(spellings), "")
    for nothing in r"\u{110000}", r"\u{d800}", r"a\0":
        assert (found(nothing), officer.text("#problem")) == ([], "")
        assert f"No case has the reference {nothing}" in officer.text("#remark")

    opened = found("␣odd-5␣␣")[0]
    officer.open_case("␣odd-5␣␣")
    officer.press("#ask-erase", then="#erase-dialog")
    assert officer.texts("#erase-scope bdi") == [opened]
    assert "It has 3 records." in officer.text("#erase-scope")
    officer.press("#erase", then="#list-view")
    assert (len(lender.find(" odd-5  ")), len(lender.find("odd-5"))) == (0, 0)


def test_a_model_without_a_listing_gets_advice_that_an_officer_can_follow(officer, lender, token):
    lender.client.run("credit", LOANS.iloc[0].to_dict(), reference="unlisted")
    lender.move_to("2026-11")
    officer.sign_in(token)
    officer.open_case("unlisted")
    assert officer.text(".banner h2") == "Inconclusive on a test chain (model unconfirmed)"
    officer.inspect("unlisted")
    assert officer.printed_pages() == 1
    officer.command("Emulation.setEmulatedMedia", media="print")
    assert "did not name a published listing" in officer.text(".banner")
    assert "you expect" not in officer.text("#proof")
    assert "fingerprint" in officer.text("#certificate")


def test_a_role_sees_and_does_only_what_it_may(officer, lender, march):
    case = list(march)[-1]
    for role in ("spend", "monitor", "delete"):
        officer.sign_in(lender.create_token(f"a-{role}", role), then="#problem:not(:empty)")
        assert f"the role “{role}”, which may not read" in officer.text("#problem")
    for wrong in ("palisade_wrong", "pälisade€"):
        officer.sign_in(wrong, then="#problem:not(:empty)")
        assert "not valid" in officer.text("#problem")
    assert officer.run("return sessionStorage.length") == 0
    officer.inspect("refused")

    reader = lender.create_token("reader", "read")
    officer.sign_in(reader)
    officer.open_case(case)
    assert officer.sees("#save")
    assert not officer.sees("#ask-erase")
    # The gateway refuses too, so a hidden button is not the only guard.
    officer.run("document.getElementById('erase').click()")
    officer.settle("#problem:not(:empty)")
    assert len(lender.find(case)) == 1
    assert "reader" in {entry["who"] for entry in lender.access_log()}

    lender.revoke_token("reader", reader)
    officer.press("#back", then="#list-view")
    officer.press("#download-csv", then="#sign-in-view")
    assert "revoked" in officer.text("#problem")
    assert case not in officer.browser.page_source


def test_the_browser_keeps_no_reference_and_the_token_only_for_the_tab(officer, march, token):
    case = list(march)[-1]
    officer.sign_in(token)
    officer.open_case(case)
    addresses = officer.run("return performance.getEntries().map((entry) => entry.name)")
    kept = officer.run("return [history.state, document.title, {...localStorage}]")
    remembered = json.dumps([addresses, kept, officer.command("Page.getNavigationHistory")])
    assert case not in remembered
    assert token not in remembered
    assert officer.browser.get_cookies() == []
    officer.press("#sign-out", then="#sign-in-view")
    officer.browser.back()
    assert case not in officer.browser.page_source
    officer.browser.refresh()
    officer.settle("#sign-in-view")


def test_without_nodes_a_record_is_not_checked_and_without_the_gateway_nothing_stale_is_shown(
    officer, march, token
):
    officer.sign_in(token)
    unavailable = """
    const real = fetch;
    const refusal = () => Promise.resolve(new Response("", { status: 503 }));
    window.fetch = (path, init) => (path.endsWith("/checkpoint") ? refusal() : real(path, init));
    """
    officer.run(unavailable)
    officer.open_case(list(march)[-1])
    assert officer.text("#proof h2") == "Not checked"
    assert not officer.find("#print").is_enabled()
    assert officer.find("#save").is_enabled()
    officer.inspect("unchecked")
    officer.press("#back", then="#list-view")

    officer.command("Network.setBlockedURLs", urls=["*/v1/*"])
    officer.press("#end-search", then="#problem:not(:empty)")
    assert "did not answer" in officer.text("#problem")
    assert not officer.sees("#records")
    assert not officer.sees("#summary")
    officer.command("Network.setBlockedURLs", urls=[])
    officer.press("#search button", then="#rows tr")


def test_hostile_text_runs_neither_in_the_page_nor_in_a_spreadsheet(officer, lender, token):
    sample = pd.DataFrame({MARKUP: [0.0, 1.0, 2.0, 3.0] * 10})
    model = LogisticRegression().fit(sample, ["good", "good", MARKUP, MARKUP] * 10)
    policy = {"score": MARKUP, "__proto__": 0, "@<b>no</b>": 0.5}
    import_model(model, sample=sample, name="hostile", policy=policy)
    rows = sample.head(len(HOSTILE_REFERENCES))
    lender.client.map("hostile", rows, references=HOSTILE_REFERENCES)
    lender.move_to("2027-01")

    officer.emulate(width=390)
    officer.sign_in(token)
    officer.press("#previous-month")
    officer.press("#previous-month")
    assert officer.totals() == ["13 decisions", "6 @<b>no</b>", "7 __proto__"]
    shown = [row[0] for row in officer.rows()]
    assert {MARKUP, "2027-\\u{202e}411"} <= set(shown)
    heights = officer.run("return [...rows.children].map((row) => row.offsetHeight)")
    assert max(heights) < 1.2 * min(heights)
    officer.inspect("hostile")
    for place in range(1, len(shown) + 1):
        officer.press(f"#rows tr:nth-child({place}) button", then=".banner")
        officer.press("#ask-erase", then="#erase-dialog")
        assert (
            officer.run("return document.querySelectorAll('main :is(img, script, a)').length") == 0
        )
        assert officer.find("#erase").rect["y"] < 720
        officer.press("#erase-dialog button")
        officer.press("#back", then="#list-view")
    assert officer.run("return window.hacked") is None

    officer.press("#download-csv")
    with officer.downloaded("*.csv").open(newline="", encoding="utf-8-sig") as file:
        _, *lines = csv.reader(file)
    assert len(lines) == len(HOSTILE_REFERENCES)
    assert not [cell for line in lines for cell in line if cell.lstrip().startswith(tuple("=+-@"))]
    officer.open_case("../../.profile")
    officer.press("#save")
    assert officer.downloaded("*.json").name == "proof-profile.json"


class BlankPage(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>Another site</title><body>")


# Tries what another site can ask of a browser, and returns whatever it could read.
ATTACK = """
const [gateway, reference] = arguments;
const add = (tag, fields) => {
  return document.body.appendChild(Object.assign(document.createElement(tag), fields));
};
const loaded = (frame) => new Promise((done) => (frame.onload = done));
const erasure = { method: "POST", credentials: "include", body: JSON.stringify({ reference }) };
const headers = { "Content-Type": "application/json" };
const attempts = await Promise.allSettled([
  fetch(`${gateway}/v1/register/erase`, { ...erasure, mode: "no-cors" }),
  fetch(`${gateway}/v1/register/erase`, { ...erasure, headers }),
  fetch(`${gateway}/v1/proofs?reference=${reference}`, { method: "DELETE" }),
  fetch(`${gateway}/v1/proofs`, { credentials: "include" }),
]);
const target = add("iframe", { name: "target" });
const form = add("form", { method: "post", action: `${gateway}/v1/register/download` });
form.innerHTML = '<input name=format value=csv><input name=filter value={}><input name=token>';
form.target = target.name;
form.submit();
await loaded(target);
await loaded(add("iframe", { id: "framed", src: `${gateway}/register` }));
const texts = await Promise.all(attempts.map(({ value }) => value?.text()));
return texts.filter(Boolean);
"""


def test_another_site_can_make_the_browser_do_nothing(officer, lender, march, token):
    case = list(march)[-1]
    officer.sign_in(token)
    done = [entry for entry in lender.access_log() if entry["who"] == "erika"]
    with ThreadingHTTPServer(("127.0.0.1", 0), BlankPage) as site:
        Thread(target=site.serve_forever, args=[0.01], daemon=True).start()
        # The same tab and the same host, so that the browser withholds as little as it ever does.
        officer.open(f"http://127.0.0.1:{site.server_port}")
        site.shutdown()
    assert officer.run(ATTACK, lender.url, case) == []
    officer.browser.switch_to.frame("framed")
    assert not officer.texts("#token")
    officer.browser.switch_to.default_content()
    assert "frame-ancestors" in str(officer.browser.get_log("browser"))
    assert [entry for entry in lender.access_log() if entry["who"] == "erika"] == done
    assert len(lender.find(case)) == 1
    assert not list(officer.downloads.iterdir())

    # A link can ask for nothing either. The token was in the tab all the time.
    officer.open(f"{lender.url}/register?reference={case}#erase={case}")
    officer.settle("#rows tr")
    assert len(officer.rows()) == PAGE_RECORDS

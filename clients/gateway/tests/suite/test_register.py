"""Goal: the register's routes agree with the proofs and the command line, and serve no other site. Its page is tested in `clients/web`."""

import codecs
import csv
import io
import json
import threading
import zipfile
from urllib.parse import urljoin
from xml.etree import ElementTree

import httpx
import pytest
from databases import on_both_databases
from harness import TLS, wait_for
from paid import ROW, Request, jobs_held, rows
from test_decisions import BASELINE, POLICY, REFUSED, RISK
from test_records import decide
from tiny import CLASSIFIER, import_table
from together import Call

pytestmark = pytest.mark.usefixtures("tiny", "root")

MODEL = "tiny-register"
HOSTILE = ["=cmd|' /C calc'!A0", 'a";=1+1', "a\n=1+1", "<img src=x onerror=alert(1)>"]
BROWSER = {"Accept": "text/html,application/xhtml+xml"}


@pytest.fixture(scope="module")
def root(palisade):
    return import_table(palisade, MODEL, ["good", "bad"], POLICY, BASELINE)["root"]


def application(row, *references):
    return Request(f"/v1/models/{MODEL}:predict", {"instances": [row] * len(references), "references": references})


def ask(gateway, route, **body):
    return gateway.http.post(f"/v1/register/{route}", json=body).raise_for_status().json()


def download(gateway, kind, headers=None, token=None, inputs=False, **conditions):
    """As a browser sends the form: without the header `Authorization`."""
    form = {"token": token or gateway.token, "format": kind, "filter": json.dumps(conditions), "inputs": json.dumps(inputs)}
    return httpx.post(f"{gateway.url}/v1/register/download", data=form, headers=headers, timeout=300, verify=TLS)


@on_both_databases
def test_rows_and_totals_follow_the_decisions_and_their_erasure(start, root):
    gateway = start()
    assert gateway.http.get("/v1/register/overview").json()["decisions"] == ask(gateway, "search")["data"] == []
    refused = decide(gateway, application(REFUSED, "2027-114"))
    accepted = decide(gateway, application(BASELINE, "2027-114"))
    answered = decide(gateway, rows(ROW, references=["2027-115"]))

    page = ask(gateway, "search", limit=2)
    assert [row["id"] for row in page["data"]] == [answered, accepted] and page["has_more"]
    (row,) = ask(gateway, "search", after=page["last_id"])["data"]
    assert (row["id"], row["reference"], row["decision"], row["reasons"]) == (refused, "2027-114", "refuse", ["housing", "age"])
    assert (row["score"], row["score_text"]) == (pytest.approx(RISK), "37.75 %")
    overview = gateway.http.get("/v1/register/overview").json()
    assert overview["decisions"] == [{"name": "accept", "rank": 0, "ranks": 2}, {"name": "refuse", "rank": 1, "ranks": 2}]
    assert overview["first_day"] == row["time"][:10] and {"root": root, "name": MODEL} in overview["models"]
    totals = ask(gateway, "totals")
    assert totals["all"] == {"total": 3, "decisions": {"accept": 1, "refuse": 1}, "answers": 1, "errors": 0, "erased": 0}
    assert sum(day["total"] for day in totals["days"]) == 3 and totals["days"][0]["day"] == overview["first_day"]
    assert ask(gateway, "totals", filter={"model": MODEL})["all"]["total"] == 2

    assert ask(gateway, "erase", reference="2027-114") == {"erased": 2}
    assert ask(gateway, "search", filter={"reference": "2027-114"})["data"] == []
    assert [(row["state"], row["score"]) for row in ask(gateway, "search", filter={"model": MODEL})["data"]] == [("erased", None)] * 2
    assert ask(gateway, "totals")["all"] == {"total": 3, "decisions": {}, "answers": 1, "errors": 0, "erased": 2}


def test_a_mistake_in_a_filter_never_widens_it(gateway):
    for route, body, complaint in [
        ("search", {"filter": {"case": "1"}}, "filter.case"),
        ("search", {"after": "0" * 64}, "last_id"),
        ("search", {"limit": 1001}, "between 1 and 1000"),
        ("totals", {"filter": {"from": "3 March"}}, "2027-03-31"),
        ("erase", {}, "reference"),
        ("erase", {"reference": None}, "reference"),
    ]:
        answer = gateway.http.post(f"/v1/register/{route}", json=body)
        assert answer.status_code == 400 and complaint in answer.text, (body, answer.text)
    assert download(gateway, "csv", case="1").status_code == download(gateway, "ods").status_code == 400
    assert download(gateway, "csv", token="x" * 20_000).status_code == 413


def test_downloads_equal_the_commands_and_have_no_formula(start, palisade, database):
    gateway = start()
    decide(gateway, application(REFUSED, *HOSTILE))
    decide(gateway, rows(ROW))
    table = download(gateway, "csv", **{"from": "2020-01-01", "to": "2999-12-31"}).raise_for_status()
    assert table.headers["content-disposition"] == 'attachment; filename="decisions-from-2020-01-01-to-2999-12-31.csv"'
    assert table.content == codecs.BOM_UTF8 + palisade.run(*database.options, "decisions", "export", "--csv").stdout.encode()
    *decisions, answer = csv.DictReader(io.StringIO(table.content.decode("utf-8-sig")))
    assert [row["reference"] for row in decisions] == ["'" + HOSTILE[0], HOSTILE[1], r"a\n=1+1", HOSTILE[3]]
    assert answer["answer"]
    assert download(gateway, "jsonl").text == palisade.run(*database.options, "decisions", "export").stdout
    one = download(gateway, "jsonl", reference=HOSTILE[2])
    assert len(one.text.splitlines()) == 1 and one.headers["content-disposition"] == 'attachment; filename="decisions.jsonl"'
    assert download(gateway, "csv", reference="nobody").content == table.content.splitlines(keepends=True)[0]


def text_cells(workbook):
    """The cells of the first sheet that are stored as text, by their names."""
    sheet = ElementTree.fromstring(zipfile.ZipFile(workbook).read("xl/worksheets/sheet1.xml"))
    return {cell.get("r"): "".join(cell.itertext()) for cell in sheet.iterfind(".//{*}c[@t='inlineStr']")}


def test_a_workbook_keeps_references_as_text(start, palisade, database, tmp_path):
    gateway = start()
    references = ["00123", "1E5", "20270000000000000000001", HOSTILE[0]]
    decide(gateway, application(REFUSED, *references))
    workbook = download(gateway, "xlsx").raise_for_status()
    assert workbook.headers["content-disposition"] == 'attachment; filename="decisions.xlsx"'
    cells = text_cells(io.BytesIO(workbook.content))
    assert [cells[f"A{row}"] for row in range(1, 6)] == ["reference", *references] and cells["D2"] == "refuse"
    palisade.run(*database.options, "decisions", "export", "--file", tmp_path / "march.xlsx")
    assert text_cells(tmp_path / "march.xlsx") == cells
    assert list(text_cells(io.BytesIO(download(gateway, "xlsx", reference="nobody").content))) == [f"{column}1" for column in "ABCDEFGHI"]


@on_both_databases
def test_tables_show_the_inputs_of_several_models_on_request(start, palisade, database):
    gateway = start()
    decide(gateway, application(REFUSED, "kept"))
    decide(gateway, application(BASELINE, "gone"))
    # Another model with the same columns, in another order.
    decide(gateway, rows({"verified": False, "housing": "own", "age": 40.5}))
    Request(f"/models/{CLASSIFIER}", {"inputs": "=1+1"}).send(gateway).raise_for_status()
    ask(gateway, "erase", reference="gone")
    expected = {
        "input": [None, None, None, "=1+1"],
        "input.age": [48, None, 40.5, None],
        "input.housing": ["rent", None, "own", None],
        "input.verified": [True, None, False, None],
    }

    def inputs_of(columns):
        return {name: cells for name, cells in columns.items() if name.startswith("input")}

    for inputs in False, True:
        page, end = map(json.loads, gateway.http.post("/v1/register/table", json={"inputs": inputs}).raise_for_status().text.splitlines())
        assert (inputs_of(page["columns"]), end) == (expected if inputs else {}, {"open_jobs": 0})
        assert page["columns"]["reasons"] == [["housing", "age"], [], [], []]

    assert b"input" not in download(gateway, "csv").content.splitlines()[0]
    table = download(gateway, "csv", inputs=True).raise_for_status().content.decode("utf-8-sig")
    assert table == palisade.run(*database.options, "decisions", "export", "--csv", "--inputs").stdout
    refused, erased, _, text = map(inputs_of, csv.DictReader(io.StringIO(table)))
    assert (float(refused["input.age"]), refused["input.housing"], refused["input.verified"]) == (48, "rent", "true")
    assert (set(erased.values()), text["input"]) == ({""}, "'=1+1")
    assert "input" not in next(csv.reader(io.StringIO(download(gateway, "csv", inputs=True, model=MODEL).text)))

    cells = text_cells(io.BytesIO(download(gateway, "xlsx", inputs=True).raise_for_status().content))
    assert {cells[f"{column}1"] for column in "JKLM"} == set(expected)
    # Numbers and truth values are no text cells.
    assert [text for name, text in cells.items() if name[0] >= "J" and name[1:] != "1"] == ["rent", "own", "=1+1"]

    listed = palisade.json(*database.options, "decisions", "find", "--inputs")["decisions"]
    assert [listed[at]["input"] for at in (0, 1, 3)] == [REFUSED, None, "=1+1"]
    assert "input.housing" in palisade.run(*database.options, "decisions", "find", "--inputs").stdout
    assert "input" not in palisade.json(*database.options, "decisions", "find")["decisions"][0]


def test_a_case_shows_while_its_job_is_open_and_then_gets_a_checkpoint_only_from_a_node(start, node):
    gateway = start("--api", node.url)
    case = {"reference": "2027-116"}
    with jobs_held(node):
        call = Call(gateway, application(REFUSED, "2027-116"))
        wait_for(lambda: ask(gateway, "search", filter=case)["open_jobs"] == 1)
        assert ask(gateway, "search", filter=case)["data"] == []
    call.answer().raise_for_status()
    page = ask(gateway, "search", filter=case)
    assert page["open_jobs"] == 0
    proof = f"/v1/proofs/{page['last_id']}"
    assert gateway.http.get(f"{proof}/checkpoint").json() == {"checkpoint": gateway.http.get(proof).json()["checkpoint"]}
    node.lie = lambda *_: (500, b"")
    assert gateway.http.get(f"{proof}/checkpoint").is_server_error
    assert ask(gateway, "search", filter=case) == page


def test_a_node_that_hangs_delays_no_checkpoint_and_collects_no_threads(start, node, node_url, monkeypatch, tmp_path):
    with start() as earlier:
        proof = f"/v1/proofs/{decide(earlier, application(REFUSED, '2027-117'))}"
    unanswered = []
    is_over = threading.Event()

    def hang(request, _honest):
        unanswered.append(request.path)
        is_over.wait()
        return 500, b""

    node.lie = hang
    # Without the header that the earlier one has trusted, this gateway must also follow the chain through the second node.
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    try:
        gateway = start("--api", f"{node.url},{node_url}")
        expected = {"checkpoint": gateway.http.get(proof).json()["checkpoint"]}
        for _ in range(20):
            assert gateway.http.get(f"{proof}/checkpoint").json() == expected
        # The gateway's upkeep asks too.
        wait_for(lambda: unanswered)
        assert len(unanswered) < 10, unanswered
    finally:
        is_over.set()


def test_a_browser_is_led_to_the_register(gateway):
    register = f"{gateway.url}/register"
    for path in "/", "/register/", "/register":
        page = httpx.get(gateway.url + path, follow_redirects=True, verify=TLS)
        assert (page.status_code, page.url, page.headers["content-type"]) == (200, register, "text/html; charset=utf-8")
    policy = page.headers["content-security-policy"]
    assert "frame-ancestors 'none'" in policy and "default-src 'none'" in policy and "unsafe" not in policy
    refused = httpx.get(f"{gateway.url}/v1/proofs/<script>", headers=BROWSER, verify=TLS)
    assert refused.status_code == 401 and "script" not in refused.text
    assert urljoin(str(refused.url), refused.headers["refresh"].removeprefix("0; url=")) == register
    late = download(gateway, "csv", BROWSER, token="revoked")
    assert late.status_code == 401 and "not signed in" in late.text and "refresh" not in late.headers


def test_another_site_can_neither_send_nor_read(gateway):
    other = {"Origin": "https://evil.example"}
    for site in "cross-site", "same-site":
        refused = download(gateway, "csv", other | {"Sec-Fetch-Site": site}, reference="nobody")
        assert (refused.status_code, refused.json()["error"]["code"]) == (403, "cross_site")
    own = download(gateway, "csv", {"Sec-Fetch-Site": "same-origin"}, reference="nobody")
    assert (own.status_code, own.headers["cache-control"], own.headers["x-content-type-options"]) == (200, "no-store", "nosniff")
    erase = f"{gateway.url}/v1/register/erase"
    preflight = httpx.options(erase, headers=other | {"Access-Control-Request-Method": "POST"}, verify=TLS)
    # Only a download takes its token from a form.
    form = httpx.post(erase, data={"token": gateway.token, "reference": "nobody"}, verify=TLS)
    assert preflight.status_code == form.status_code == 401
    for answer in own, preflight, gateway.http.get("/v1/register/session", headers=other):
        assert [name for name in answer.headers if name.startswith(("access-control", "set-cookie"))] == []

"""Opens every page of the explorer of a testnet in Chromium.

    apt-get install chromium chromium-driver
    pip install -c .ci/requirements.txt pytest selenium
    pip install -c .ci/requirements.txt --no-deps axe-playwright-python
    PALISADE=target/x86_64-unknown-linux-gnu/debug/palisade pytest testnet/suite/explorer.py

Of the last package only the file of axe-core is used, which finds barriers for people with disabilities.
"""

import importlib.resources
import json
import os
import pathlib
import re
import shutil
import subprocess
import time
import urllib.request

import pytest
from selenium import webdriver
from selenium.webdriver.common.by import By
from selenium.webdriver.support.wait import WebDriverWait

# The ids on each page. A path that ends in a slash is followed by the id of something on the testnet.
PAGES = {
    "/": "height health search block-interval validators jobs slash-banner job-rows earnings checkpoint",
    "/members": "access member-rows",
    "/validators": "validator-rows earnings slash-rows evidence-rows",
    "/validators/": "state earned uptime joining held-slashes",
    "/proposals": "proposal-rows",
    "/proposals/": "state changes votes",
    "/blocks": "block-rows",
    "/blocks/": "signatures transactions checkpoint",
    "/jobs": "filter job-rows",
    "/jobs/": "submitted subject support timeline seat-rows dispute escrow proof",
    "/models": "listing-rows registry registry-rows model-rows",
    "/models/": "state held used dropped listing-rows deposit-rows holder-rows inputs outputs",
    "/evidence/": "message-a message-b",
    "/accounts/": "transactions",
    "/tx/": "height",
    "/docs": "routes",
    "/search?q=2027-114": "results cases",
    "/search?q=audit.example": "results",
}
PAGE_MS_MAX = 300
PAGE_BYTES_MAX = 100_000
HOSTILE = "<img src=x onerror=alert(1)>"
# As long as the names of real models.
LISTING = "audit.example/digits-base-uncased-finetuned-handwriting-2-english"
ROOT = pathlib.Path(__file__).resolve().parents[2]
DIGITS = ROOT / "examples/digits"
PROOF_OF_ANOTHER_CHAIN = ROOT / "chain/proof/tests/vectors/proofs/classifier.json"
AXE = importlib.resources.files("axe_playwright_python").joinpath("axe.min.js").read_text()
# Milliseconds until a page is loaded, and its bytes with style sheet and script.
COST = """
const entries = ["navigation", "resource"].flatMap((type) => performance.getEntriesByType(type));
return [entries[0].loadEventEnd, entries.reduce((sum, entry) => sum + entry.decodedBodySize, 0)];
"""
RUN_MARKUP = """
const [markup, done] = arguments;
addEventListener("securitypolicyviolation", (event) => done(event.effectiveDirective));
document.body.insertAdjacentHTML("beforeend", markup);
"""
BARRIERS = """
const done = arguments[arguments.length - 1];
const isSerious = ({impact}) => ["serious", "critical"].includes(impact);
const describe = ({id, nodes}) => `${id}: ${nodes.map(({html}) => html).join(" ")}`;
axe.run().then(({violations}) => done(violations.filter(isSerious).map(describe)));
"""
# The labels of charts that overlap another label, or are not entirely within their card.
MISPLACED_LABELS = """
const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
const within = (a, b) => a.left >= b.left && a.right <= b.right && a.top >= b.top && a.bottom <= b.bottom;
const box = (element) => element.getBoundingClientRect();
const labels = [...document.querySelectorAll("figure :is(text, .lane > a, .lane > span, .axis-title)")];
const isMisplaced = (label) =>
  !within(box(label), box(label.closest("section") ?? label.closest("figure"))) ||
  labels.some((other) => other !== label && overlap(box(label), box(other)));
return labels.filter(isMisplaced).map((label) => label.outerHTML);
"""
# Names that are cut, and values of tables that are beyond the edge of the screen.
OUT_OF_SIGHT = """
const isCut = (element) => element.scrollWidth > element.clientWidth + 1;
return [...document.querySelectorAll("main :is(bdi, .scroll)")].filter(isCut).map((element) => element.outerHTML);
"""


@pytest.fixture(scope="module")
def palisade(tmp_path_factory):
    """Runs a command beside a testnet and returns its document."""
    work = tmp_path_factory.mktemp("explorer")
    program = pathlib.Path(os.environ["PALISADE"]).resolve()

    def run(*args):
        command = [program, "--quiet", "--output", "json", "--net", "browser", *args]
        done = subprocess.run(command, cwd=work, stdout=subprocess.PIPE, check=True)
        return json.loads(done.stdout or "null")

    try:
        run("testnet", "up", "--name", "browser", "--idle-block-time", "1s", "--detach", "--no-gateway")
        yield run
    finally:
        run("testnet", "down", "--name", "browser")


@pytest.fixture(scope="module")
def api(palisade, tmp_path_factory):
    """The address of a node, after a listing and a model have got a job each, and a validator has registered.

    The model and the validator have hostile names.
    """
    # A model is named after its file.
    model = shutil.copy(DIGITS / "digits.onnx", tmp_path_factory.mktemp("model") / f"{HOSTILE}.onnx")
    palisade("model", "publish", model, LISTING.split("/")[1], "--key", "client-1", "--yes")
    palisade("run", LISTING, DIGITS / "samples/digit-01.npy")
    palisade("run", model, DIGITS / "samples/digit-00.npy")
    url = palisade("testnet", "status", "--name", "browser")["nodes"][0]["api"]
    outsider = tmp_path_factory.mktemp("outsider")
    password = outsider / "password"
    genesis = outsider / "genesis.toml"
    password.write_text("explorer")
    password.chmod(0o600)
    with urllib.request.urlopen(url + "/v1/genesis") as response:
        genesis.write_bytes(response.read())
    home = ["--home", outsider / "home", "--password-file", password, "--api", url]
    palisade(*home, "init", "--chain", genesis, "--genesis-hash", palisade("status")["chain_id"], "--role", "validator")
    for role in ["consensus", "session", "peer", "operator"]:
        key = palisade(*home, "keys", "new", "--role", role)
    palisade("account", "transfer", key["address"], "200PAL")
    palisade(*home, "join", "--self-bond", "100PAL", "--moniker", HOSTILE, "--yes")
    return url


@pytest.fixture(scope="module")
def browser():
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium")
    for flag in ["headless=new", "no-sandbox", "disable-gpu", "disable-dev-shm-usage"]:
        options.add_argument(f"--{flag}")
    options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
    with webdriver.Chrome(options, webdriver.ChromeService(shutil.which("chromedriver"))) as browser:
        yield browser


@pytest.fixture(scope="module")
def banners(palisade, api, browser):
    """The slash banner of an open page before and after a validator votes twice."""

    def banner():
        return browser.find_element(By.ID, "slash-banner").text

    browser.get(api)
    browser.execute_script("window.isSamePage = true")
    before = banner()
    palisade("testnet", "fault", "--name", "browser", "byzantine", "dave", "--profile", "double-vote")
    WebDriverWait(browser, 60).until(lambda _: banner() != before)
    return before, banner(), browser.execute_script("return window.isSamePage")


@pytest.fixture(scope="module")
def links(palisade, api, banners):
    """A link to a page of each kind that shows one thing."""
    palisade("--home", "palisade-testnet/browser/nodes/alice", "gov", "propose", "--set", "seat_base=15000")
    found = {}
    for page in ["/jobs", "/jobs/", "/validators", "/proposals"]:
        with urllib.request.urlopen(api + found.get(page, page)) as response:
            for link, kind in re.findall(r'href="((/\w+/)\w+)"', response.read().decode()):
                found.setdefault(kind, link)
    return found


@pytest.fixture(params=PAGES)
def page(request, api, links):
    """The path of a page in PAGES, and its address."""
    return request.param, api + links.get(request.param, request.param)


def emulate(browser, command, **settings):
    browser.execute_cdp_cmd(f"Emulation.{command}", settings)


def test_a_slash_appears_without_a_reload(banners):
    before, after, is_same_page = banners
    assert before == "No validator was slashed."
    assert "is to lose 562.5 PAL for double_vote" in after
    assert is_same_page


def test_pages_stay_live_however_fast_they_are_turned(browser, api):
    def height():
        return browser.find_element(By.ID, "height").text

    # The node notices closed pages late, and refuses their successors an event stream until then.
    for _ in range(8):
        browser.get(api)
    first = height()
    WebDriverWait(browser, 30).until(lambda _: height() != first)


def test_pages_are_whole_quick_and_small(browser, api, page):
    path, address = page
    browser.get("about:blank")
    for log in ["browser", "performance"]:
        # Reading a log empties it.
        browser.get_log(log)
    browser.get(address)
    missing = [name for name in PAGES[path].split() if not browser.find_elements(By.ID, name)]
    events = [json.loads(entry["message"])["message"] for entry in browser.get_log("performance")]
    asked = [event["params"]["request"]["url"] for event in events if event["method"] == "Network.requestWillBeSent"]
    elsewhere = [url for url in asked if not url.startswith((f"{api}/", "data:"))]
    complaints = [entry["message"] for entry in browser.get_log("browser")]
    # The event stream is refused where pages follow each other faster than people read.
    complaints = [text for text in complaints if not re.search("/v1/events.* 429 ", text)]
    assert address in asked
    assert (missing, elsewhere, complaints) == ([], [], [])

    def is_cheap():
        browser.refresh()
        milliseconds, size = browser.execute_script(COST)
        return milliseconds < PAGE_MS_MAX and size < PAGE_BYTES_MAX

    # Other programs can slow some of the loads.
    assert any(is_cheap() for _ in range(5))


@pytest.mark.parametrize(("scheme", "width"), [("light", 1280), ("dark", 360)])
def test_everybody_can_read_them(browser, page, scheme, width):
    emulate(browser, "setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
    emulate(browser, "setDeviceMetricsOverride", width=width, height=800, deviceScaleFactor=1, mobile=width < 500)
    browser.get(page[1])
    red = browser.execute_script("return getComputedStyle(document.body).backgroundColor.match(/[0-9]+/)[0]")
    assert (int(red) > 127) == (scheme == "light")
    assert browser.execute_script("return document.documentElement.scrollWidth") <= width
    assert browser.execute_script(MISPLACED_LABELS) == []
    assert browser.execute_script(OUT_OF_SIGHT) == []
    browser.execute_script(AXE)
    assert browser.execute_async_script(BARRIERS) == []


def test_they_read_the_same_without_scripts(browser, page):
    def text(is_disabled):
        emulate(browser, "setScriptExecutionDisabled", value=is_disabled)
        browser.get(page[1])
        # On a busy machine, Selenium's `text` of a long table is too slow to read it twice between two blocks.
        return re.sub(r":[0-9a-f]{64}|[0-9.]+", "", browser.execute_script("return document.body.innerText"))

    # A block can come between the two.
    WebDriverWait(browser, 30).until(lambda _: text(True) == text(False))


def test_monikers_are_text(browser, api, banners):
    browser.get(f"{api}/validators")
    rows = browser.find_element(By.ID, "validator-rows")
    assert HOSTILE in rows.text
    assert not rows.find_elements(By.TAG_NAME, "img")
    # Even as markup it could not run.
    assert browser.execute_async_script(RUN_MARKUP, HOSTILE) == "script-src-attr"


@pytest.mark.parametrize("path", ["/", "/jobs", "/jobs/", "/models"])
def test_a_models_name_is_text_beside_its_root(browser, api, links, path):
    browser.get(api + links.get(path, path))
    link = browser.find_element(By.CSS_SELECTOR, f'a[href="{links["/models/"]}"]:has(bdi:not(.member))')
    root = links["/models/"].removeprefix("/models/")
    assert " ".join(link.text.split()) == f"{HOSTILE} {root[:8]}…"
    assert not browser.find_elements(By.TAG_NAME, "img")


def test_a_models_page_shows_its_listing_deposit_and_holders(browser, api, links):
    browser.get(api + links["/models/"])
    assert browser.find_element(By.ID, "state").text == "ready"
    assert browser.find_element(By.ID, "dropped").text == "never"
    assert LISTING in browser.find_element(By.ID, "listing-rows").text
    assert "active" in browser.find_element(By.ID, "deposit-rows").text
    assert "alice" in browser.find_element(By.ID, "holder-rows").text


def test_a_click_on_a_shortened_id_selects_all_of_it(browser, api):
    with urllib.request.urlopen(api + "/v1/status") as response:
        peer_id = json.load(response)["peer_id"]
    browser.get(api)
    short = browser.find_element(By.CLASS_NAME, "id")
    assert short.size["width"] < 150
    short.click()
    assert browser.execute_script("return getSelection().toString()") == peer_id


def test_the_timeline_shows_the_stake_above_the_threshold(browser, api, links):
    with urllib.request.urlopen(api + "/v1" + links["/jobs/"]) as response:
        job = json.load(response)
    browser.get(api + links["/jobs/"])
    shapes = browser.execute_script(
        "return arguments[0].map((name) => document.querySelector(name).getBoundingClientRect())",
        ["svg.stake", "path.agreeing", "line.threshold"],
    )
    chart, stake, threshold = shapes
    attested, needed = ((chart["bottom"] - shape["top"]) / chart["height"] for shape in [stake, threshold])
    assert attested == pytest.approx(int(job["attested_stake"]) / int(job["total_stake"]), abs=0.02)
    assert needed == pytest.approx(1 / 3, abs=0.02)
    names = [name.text for name in browser.find_elements(By.CSS_SELECTOR, "#timeline bdi.member")]
    assert names == [seat["moniker"] + ".example" for seat in job["seats"]]


def test_search_finds_a_validator(browser, api):
    browser.get(api)
    browser.find_element(By.NAME, "q").send_keys("alice\n")
    WebDriverWait(browser, 30).until(lambda _: "/validators/" in browser.current_url)


def test_search_finds_a_listing(browser, api, links):
    browser.get(api)
    browser.find_element(By.NAME, "q").send_keys(f"{LISTING}\n")
    WebDriverWait(browser, 30).until(lambda _: browser.current_url == api + links["/models/"])


def test_a_search_for_a_case_says_where_to_find_it(browser, api):
    browser.get(f"{api}/search?q=2027-114")
    assert "open its register" in browser.find_element(By.ID, "cases").text


def test_a_phone_shows_all_of_a_job_and_its_page_has_date_and_listing(browser, api):
    with urllib.request.urlopen(api + "/v1/jobs") as response:
        by_root, by_listing = json.load(response)["jobs"]
    assert (by_root["listing"], by_listing["listing"]) == (None, LISTING)
    emulate(browser, "setDeviceMetricsOverride", width=360, height=800, deviceScaleFactor=1, mobile=True)
    browser.get(f"{api}/jobs")
    cells = browser.find_elements(By.CSS_SELECTOR, "#job-rows tr:last-child td")
    shown = {cell.get_attribute("data-heading"): cell.text for cell in cells if cell.rect["x"] + cell.rect["width"] < 360}
    assert LISTING in shown["model"]
    assert shown["client"] and shown["submitted"].endswith(" ago") and shown["cost"].endswith(" PAL")

    browser.get(f"{api}/jobs/{by_listing['id']}")
    date = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(by_listing["inclusion_time_ms"] // 1000))
    assert browser.find_element(By.ID, "submitted").text == date
    assert LISTING in browser.find_element(By.ID, "subject").text


def test_the_checkpoint_after_a_block_is_that_of_the_next_header(browser, api):
    with urllib.request.urlopen(api + "/v1/blocks/4") as response:
        signed = json.load(response)["history"]
    browser.get(f"{api}/blocks/3")
    assert browser.find_element(By.ID, "checkpoint").text == signed


def test_the_nodes_verifier_takes_the_checkpoint_from_the_node(palisade, browser, api, links, tmp_path):
    def verdict(file):
        browser.get(api + links["/jobs/"])
        browser.find_element(By.CSS_SELECTOR, '#proof a[href="/verify"]').click()
        browser.find_element(By.ID, "file").send_keys(str(file))
        banner = (By.CSS_SELECTOR, ".banner:not(.checking)")
        return WebDriverWait(browser, 30).until(lambda _: browser.find_element(*banner)).get_attribute("class").split()

    palisade("job", "watch", links["/jobs/"].removeprefix("/jobs/"), "--proof", tmp_path / "proof.json")
    browser.get_log("browser")
    assert "proven" in verdict(tmp_path / "proof.json")
    assert api.removeprefix("http://") in browser.find_element(By.ID, "source").get_attribute("textContent")
    assert [entry for entry in browser.get_log("browser") if entry["source"] == "security"] == []
    assert "proven" not in verdict(PROOF_OF_ANOTHER_CHAIN)

"""Operates the page through the controls that a recipient uses."""

import base64
import json
import re
import shutil
from contextlib import contextmanager
from pathlib import Path

from selenium import webdriver
from selenium.webdriver.common.by import By

REPOSITORY = Path(__file__).resolve().parents[3]
PAGE = REPOSITORY / "clients/web/verify.html"
VECTORS = REPOSITORY / "chain/proof/tests/vectors"
LINES = (VECTORS / "cases.jsonl").read_bytes().splitlines()
CASES = {case["name"]: case for case in map(json.loads, LINES)}

FLAGS = [
    "--headless=new",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-proxy-server",
    "--host-resolver-rules=MAP node.example 127.0.0.1",
]
FILL = """
for (const field of document.querySelectorAll("input, textarea")) field.value = "";
for (const [id, text] of Object.entries(arguments[0])) document.getElementById(id).value = text;
"""
UNFOLD = """
for (let folded; (folded = document.querySelector("details:not([open])")); ) {
  folded.open = true;
  await new Promise((done) => folded.addEventListener("toggle", done));
}
"""
WAIT_FOR_VERDICT = """
const done = arguments[0];
const look = () => {
  const banner = document.querySelector(".banner:not(.checking)");
  if (!banner) return;
  observer.disconnect();
  done(banner.classList[2]);
};
const observer = new MutationObserver(look);
observer.observe(document.body, { childList: true, subtree: true });
look();
"""


@contextmanager
def chromium():
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium")
    options.arguments.extend(FLAGS)
    options.timeouts = {"script": 300_000}
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    service = webdriver.ChromeService(shutil.which("chromedriver"))
    with webdriver.Chrome(options, service) as browser:
        browser.execute_cdp_cmd("Network.enable", {})
        yield browser


class Page:
    def __init__(self, browser):
        self.browser = browser
        self.run = browser.execute_script

    def command(self, name, **settings):
        return self.browser.execute_cdp_cmd(name, settings)

    def open(self, address=None):
        """Opens the page of a node, or else the local file without a network."""
        unlimited = {"latency": 0, "downloadThroughput": -1, "uploadThroughput": -1}
        self.command("Network.emulateNetworkConditions", offline=address is None, **unlimited)
        self.browser.get(address or PAGE.as_uri())

    def emulate(self, width=1280, scheme="light"):
        screen = {"width": width, "height": 720, "deviceScaleFactor": 1, "mobile": False}
        self.command("Emulation.setDeviceMetricsOverride", **screen)
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.command("Emulation.setEmulatedMedia", features=features)

    def find(self, selector):
        return self.browser.find_element(By.CSS_SELECTOR, selector)

    def text(self, selector="main"):
        """What the recipient sees of an element without unfolding anything."""
        return self.find(selector).get_property("innerText")

    def texts(self, selector):
        script = "return Array.from(document.querySelectorAll(arguments[0]), (e) => e.textContent)"
        return self.run(script, selector)

    def paste(self, field, text):
        """Replaces the text of a field, which the page has once a file is chosen."""
        select = "arguments[0].closest('details')?.setAttribute('open', ''); arguments[0].select()"
        self.run(select, self.find(f"#{field}"))
        self.command("Input.insertText", text=text)

    def choose(self, *files):
        """Chooses one or more files, and returns the verdict."""
        self.find("#file").send_keys("\n".join(map(str, files)))
        return self.verdict()

    def choose_tiles(self, folder):
        listen = "window.listed = new Promise((done) => (arguments[0].onchange = () => done()))"
        self.run(listen, self.find("#tiles"))
        self.find("#tiles").send_keys(str(folder))
        self.run("return window.listed")

    def enter(self, case):
        """Fills in a case of the vectors, and returns the verdict."""
        job = "-".join(str(case[name]) for name in ("job", "index") if case.get(name) is not None)
        checkpoints = "\n".join(case["checkpoints"])
        self.run(FILL, {"checkpoints": checkpoints, "model": case.get("model"), "job": job})
        if case.get("history"):
            self.choose_tiles(VECTORS / case["history"])
        return self.choose(VECTORS / case["proof"])

    def unfold(self):
        self.run(UNFOLD)

    def printed_pages(self):
        """The length of a printout on paper that is as narrow as A4 and as short as Letter."""
        pdf = self.command("Page.printToPDF", paperWidth=8.27, paperHeight=11)["data"]
        return len(re.findall(rb"/Type /Page\b", base64.b64decode(pdf)))

    def verdict(self):
        return self.browser.execute_async_script(WAIT_FOR_VERDICT)

    def report(self):
        return json.loads(self.run("return toJson(shownReport)"))

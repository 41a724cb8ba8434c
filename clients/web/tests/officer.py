"""Operates the register through the controls that an officer uses."""

import base64
import importlib.resources
import os
from pathlib import Path

from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from driver import Page
from lender import PATIENCE_SECONDS, wait_for

AXE = importlib.resources.files("axe_playwright_python").joinpath("axe.min.js").read_text()
BARRIERS = """
const { violations } = await axe.run();
return violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(" ")}`);
"""
# Whether an element is shown and nothing is being loaded, once that is so or the time is up.
SETTLE = """
const [selector, seconds] = arguments;
const deadline = performance.now() + 1000 * seconds;
const isSettled = () =>
  document.querySelector(selector)?.checkVisibility() &&
  !document.querySelector("[aria-busy=true]");
const pause = () => new Promise((done) => setTimeout(done, 10));
while (!isSettled() && performance.now() < deadline) await pause();
return Boolean(isSettled());
"""
# The keys for a date depend on the browser's language.
SET_DATE = """
arguments[0].value = arguments[1];
arguments[0].dispatchEvent(new Event("change", { bubbles: true }));
"""
ROWS = """
const texts = (row) => Array.from(row.cells, (cell) => cell.textContent);
return Array.from(document.querySelectorAll("#rows tr"), texts);
"""


class Officer(Page):
    def __init__(self, browser, url, downloads):
        super().__init__(browser)
        self.url = url
        self.downloads = downloads
        self.command("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(downloads))

    def settle(self, selector):
        assert self.run(SETTLE, selector, PATIENCE_SECONDS), self.text()

    def press(self, control, then="main"):
        """Clicks, and waits until the element `then` is shown and nothing is being loaded."""
        self.find(control).click()
        self.settle(then)

    def sees(self, selector):
        return self.find(selector).is_displayed()

    def sign_in(self, token, then="#list-view"):
        self.open(self.url)
        self.settle("#token")
        self.find("#token").send_keys(token, Keys.ENTER)
        self.settle(then)

    def search(self, reference):
        self.paste("case-field", reference)
        self.press("#search button")

    def open_case(self, reference):
        self.search(reference)
        self.press("#rows button", then="#record-view")

    def select(self, field, text):
        Select(self.find(f"#{field}-field")).select_by_visible_text(text)
        self.settle("main")

    def set_date(self, field, day):
        self.run(SET_DATE, self.find(f"#{field}-field"), day)
        self.settle("main")

    def rows(self):
        return self.run(ROWS)

    def totals(self):
        return [text.replace("\u202f", "") for text in self.texts("#totals > *")]

    def downloaded(self, pattern):
        """The file, once it is complete. Until then the browser gives it another name."""
        (file,) = wait_for(lambda: [it for it in self.downloads.glob(pattern) if it.stat().st_size])
        return file

    def inspect(self, name):
        """Nothing is wider than the screen, and axe-core finds no barrier of any weight."""
        assert self.run("return document.documentElement.scrollWidth <= innerWidth")
        self.run(AXE)
        assert self.run(BARRIERS) == []
        self.keep_picture(name)

    def keep_picture(self, name):
        if folder := os.environ.get("SCREENSHOTS"):
            self.photograph(Path(folder) / f"{name}-{self.run('return innerWidth')}.png")

    def photograph(self, file, **settings):
        picture = self.command("Page.captureScreenshot", **settings)
        file.write_bytes(base64.b64decode(picture["data"]))

import os
import shutil
from pathlib import Path

import pytest
from selenium import webdriver

from driver import Page

FLAGS = [
    "--headless=new",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-proxy-server",
    "--host-resolver-rules=MAP node.example 127.0.0.1",
]


@pytest.fixture(scope="session")
def browser():
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium")
    options.arguments.extend(FLAGS)
    options.timeouts = {"script": 300_000}
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    service = webdriver.ChromeService(shutil.which("chromedriver"))
    with webdriver.Chrome(options, service) as browser:
        browser.execute_cdp_cmd("Network.enable", {})
        yield browser


@pytest.fixture
def page(browser):
    """The page as a local file. An uncaught error or a violation of its policy fails the test."""
    page = Page(browser)
    page.emulate()
    page.open()
    yield page
    assert not [entry for entry in browser.get_log("browser") if entry["source"] != "network"]


@pytest.fixture(scope="session")
def palisade():
    return Path(os.environ["PALISADE"]).resolve()

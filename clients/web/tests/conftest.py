import os
from pathlib import Path

import pytest

from driver import Page, chromium


@pytest.fixture(scope="session")
def browser():
    with chromium() as browser:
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
    """The program. Its testnets record jobs in their own folders, whatever the developer uses."""
    with pytest.MonkeyPatch.context() as patch:
        for name in ("PALISADE_DATABASE", "PALISADE_DATABASE_PASSWORD_FILE"):
            patch.delenv(name, raising=False)
        yield Path(os.environ["PALISADE"]).resolve()

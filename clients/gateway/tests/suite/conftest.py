"""One testnet and one gateway for all tests. `.ci/run gateway downloads` sets the variables that are read here."""

import contextlib
import os
import pathlib
import sys

import databases
import httpx
import proxy
import pytest
from harness import CHAT, DIGITS, MINILM, ROOT, TLS, Gateway, Palisade, Recipient
from tiny import import_all

sys.path += [str(ROOT / "testnet/suite"), str(ROOT / "clients/web/tests")]
import driver
import local_net

MINILM_COMMIT = "1110a243fdf4706b3f48f1d95db1a4f5529b4d41"
DOWNLOADING_FIXTURES = {"builder", "import_published", "smollm"}


# It must come before the hook that applies `-m`.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Marks the tests that use a download through a fixture, however indirectly."""
    for item in items:
        if DOWNLOADING_FIXTURES.intersection(item.fixturenames):
            item.add_marker(pytest.mark.download)


@pytest.fixture(scope="session")
def listener():
    with proxy.listening() as server:
        yield server


@pytest.fixture
def node(listener, node_url):
    """A node that tells the truth until a test sets its `lie`."""
    listener.client = httpx.Client(base_url=node_url, timeout=60, verify=TLS)
    listener.lie = proxy.truth
    listener.queues_jobs = False
    return listener


@pytest.fixture(scope="session")
def palisade(tmp_path_factory, listener):
    """The command line, in the folder of a running testnet, for a user who has imported nothing else."""
    home = tmp_path_factory.mktemp("home")
    os.environ |= {"XDG_DATA_HOME": str(home / "data"), "XDG_STATE_HOME": str(home / "state")}
    os.environ["PALISADE__API__AUTHORITIES"] = f'["{listener.authority}"]'
    program = pathlib.Path(os.environ["PALISADE"])
    with local_net.running(program) as net:
        palisade = Palisade(program, net.folder)
        palisade.net = net
        palisade.json("model", "import", DIGITS)
        # Tests count the transactions of digits jobs, so none of them should be the one that pushes the model.
        palisade.json("model", "push", "digits", "--key", "client-1")
        yield palisade


@pytest.fixture(scope="session")
def builder():
    """The folder of the Python that has PyTorch."""
    return pathlib.Path(os.environ["BUILDER"])


@pytest.fixture(scope="session")
def import_published(palisade):
    """Imports a commit of a repository at Hugging Face."""
    return lambda source, commit, *options: palisade.json("model", "import", source, "--revision", commit, *options)


@pytest.fixture(scope="session")
def minilm(import_published):
    return import_published(MINILM, MINILM_COMMIT)


@pytest.fixture(scope="session")
def tiny(palisade):
    """The models of `tiny.py`, pushed beforehand, so that a request signs nothing but its jobs."""
    imported = import_all(palisade)
    for name in imported:
        palisade.json("model", "push", name, "--key", "client-1")
    return imported


@pytest.fixture(scope="session")
def smollm(palisade):
    return palisade.json("model", "import", pathlib.Path(os.environ["MODELS"]) / CHAT, "--name", CHAT)


@pytest.fixture(scope="session")
def gateway(palisade):
    """A gateway as a developer starts it. Only its port is not the default."""
    with Gateway(palisade) as gateway:
        yield gateway


@pytest.fixture
def recipient(palisade, node_url, tmp_path):
    """A user without models or nodes."""
    user = Palisade(palisade.program, tmp_path, HOME=tmp_path, XDG_DATA_HOME="", XDG_STATE_HOME="")
    return Recipient(user, node_url)


@pytest.fixture
def auditor(palisade, node_url, tmp_path):
    """A recipient who has imported the models."""
    return Recipient(Palisade(palisade.program, tmp_path), node_url)


@pytest.fixture(scope="session")
def postgres():
    with databases.postgres_server() as server:
        yield server


@pytest.fixture
def database(request, tmp_path):
    """An empty database. It is SQLite's, unless the test is marked as `databases.py` offers."""
    if getattr(request, "param", "sqlite") == "postgresql":
        return request.getfixturevalue("postgres").create_database()
    return databases.Sqlite(tmp_path / "records")


@pytest.fixture
def start(palisade, database):
    """Starts gateways that share the test's database."""
    with contextlib.ExitStack() as stack:
        yield lambda *options, log=None: stack.enter_context(Gateway(palisade, *database.options, *options, log=log))


@pytest.fixture(scope="session")
def node_url(palisade):
    return palisade.net.api()


@pytest.fixture
def in_browser(node_url, tmp_path):
    """Opens a true proof on the node's verifier page, as its recipient does. `model` is the expected root."""

    def show(proof, model=None):
        file = tmp_path / "opened.json"
        file.write_bytes(proof)
        page.open(f"{node_url}/verify")
        assert page.enter({"proof": file, "checkpoints": [], "model": model}) == "proven", page.text()
        return page

    with driver.chromium() as browser:
        page = driver.Page(browser)
        yield show

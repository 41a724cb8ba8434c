"""The pytest plugin: its faults are those of the book, and its network ends with the tests."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, get_args
from urllib.request import Request, urlopen

import openai
import pytest

import palisade
from palisade import Client, FalseProofError, JobError, PalisadeError, UnavailableError
from palisade.deadline import Deadline
from palisade.gateway import RunningGateway
from palisade.process import run_command
from palisade.testing import Fault, Network
from support import (
    DIGITS,
    ECHO,
    EXAMPLES,
    REPOSITORY,
    Net,
    Program,
    children_of,
    parent_of,
    wait_until,
)

PAGE = (REPOSITORY / "docs/run/testing.md").read_text()
TABLE = re.findall(r"^\| `(\w+)` \|[^|]+\| (?:(\d+) `(.+?)`|[^|]+) \| `(\w+)` \|$", PAGE, re.M)
CHAT = EXAMPLES / "demo/tiny-chat"
PYTEST = ["-q", "-p", "pytest_palisade", "-p", "no:cacheprovider"]


class App:
    """An application with OpenAI's client."""

    def __init__(self, net: Net) -> None:
        self.net = net
        self.model = net.model(CHAT)
        self.client = openai.OpenAI(max_retries=0)

    def ask(self, **options: Any) -> Any:
        client = self.client.with_options(**options)
        messages: Any = [{"role": "user", "content": "Hello"}]
        return client.chat.completions.create(model=self.model, messages=messages, max_tokens=2)

    def jobs_paid(self) -> int:
        headers = {"Authorization": f"Bearer {self.net.api_key}"}
        with urlopen(Request(f"{self.net.gateway_url}/metrics", headers=headers)) as response:
            return int(re.findall(rb"jobs_signed_total (\d+)", response.read())[0])


@pytest.fixture
def app(net: Net) -> Iterator[App]:
    app = App(net)
    with app.client:
        yield app


def test_gateway_package_and_book_have_the_same_faults() -> None:
    document = json.loads((REPOSITORY / "docs/reference/gateway-openapi.json").read_text())
    known = document["components"]["schemas"]["Fault"]["enum"]
    assert known == list(get_args(Fault)) == [row[0] for row in TABLE]


@pytest.mark.parametrize("row", TABLE, ids=[row[0] for row in TABLE])
def test_each_fault_is_as_the_book_says(net: Net, app: App, client: Client, row: Any) -> None:
    fault, status, code, kind = row
    timeout = 0.5 if fault == "timeout" else None
    before = app.jobs_paid()
    with net.fail(fault):
        with pytest.raises(openai.APIError) as stock:
            app.ask(timeout=timeout)
        with pytest.raises(PalisadeError) as own:
            client.run(ECHO, [1], timeout=timeout)
    assert type(own.value) is getattr(palisade, kind)
    if status:
        assert isinstance(stock.value, openai.APIStatusError)
        assert (stock.value.status_code, stock.value.code) == (int(status), code)
        assert (
            own.value.proof.reason if isinstance(own.value, JobError) else own.value.code
        ) == code
    else:
        assert type(stock.value) is (
            openai.APITimeoutError if timeout else openai.APIConnectionError
        )
    if row not in TABLE[-6:]:
        assert app.jobs_paid() == before
        return
    wait_until(lambda: app.jobs_paid() == before + 1)
    assert client.run(ECHO, [1]).outputs == {"y": [1]}
    app.ask()
    # The gateway cannot recognise the retry after a lost answer, unless the client marks it.
    assert app.jobs_paid() == before + (2 if fault in ("expired", "answer_lost") else 1)


def test_automatic_retries_fail_too_unless_times_is_given(net: Net, app: App) -> None:
    before = app.jobs_paid()
    with net.fail("queue_full"), pytest.raises(openai.RateLimitError):
        app.ask(max_retries=1)
    with net.fail("answer_lost", times=1):
        app.ask(max_retries=1)
    assert app.jobs_paid() == before + 1


def test_a_fault_of_the_result_spares_the_submission(net: Net, client: Client) -> None:
    with net.fail("in_doubt", times=1):
        job = client.submit(ECHO, [1])
        with pytest.raises(UnavailableError) as caught:
            job.result()
        assert job.result().proof.job == caught.value.job


def test_nothing_reaches_the_next_test(net: Net, app: App) -> None:
    key = {"Idempotency-Key": "case 1"}
    first = app.ask(default_headers=key).id
    assert app.ask(default_headers=key).id == first
    with pytest.raises(KeyError), net.fail("busy"):
        raise KeyError
    assert app.ask(default_headers=key).id == first
    net.reset()
    assert app.ask(default_headers=key).id != first


def test_misuse_is_named(net: Net, tmp_path: Path) -> None:
    unknown: Any = "no_money"
    with pytest.raises(PalisadeError, match="no_funds"), net.fail(unknown):
        pass
    with pytest.raises(AssertionError, match="no request has failed"), net.fail("busy"):
        pass
    with pytest.raises(PalisadeError, match="one block after"), net.fail("busy"), net.fail("busy"):
        pass
    with pytest.raises(PalisadeError, match="None names no answer"):
        net.verify(None, model=ECHO)
    with pytest.raises(PalisadeError, match="proof_not_found"):
        net.verify("0" * 64, model=ECHO)
    with pytest.raises(PalisadeError, match="--nodes"):
        Network(tmp_path, "--nodes=many")


def test_only_the_owner_of_a_local_gateway_injects_faults(net: Net, tmp_path: Path) -> None:
    def inject(url: str, token: str) -> None:
        RunningGateway(url, token).call("fault", {"fault": "busy"}, Deadline(None), "the refusal")

    def is_known() -> bool:
        with suppress(PalisadeError):
            return bool(Client.gateway(net.gateway_url, token).checkpoint())
        return False

    token = net.run("gateway", "token", "create", "shop", "--role=spend")["token"]
    wait_until(is_known)
    with pytest.raises(PalisadeError, match="wrong_role"):
        inject(net.gateway_url, token)
    chain = ["--nodes=1", "--keys=random", "--chain-name=real-1", "--client=carl"]
    net.run("testnet", "up", f"--files-only={tmp_path}/real", *chain)
    options = [f"--home={tmp_path}/real/clients/carl", f"--database={tmp_path}/records.db"]
    with (
        net.gateway(*options, f"--api={net.url}", "--all-models", "--daily-limit=1PAL") as real,
        pytest.raises(PalisadeError, match="local_only"),
    ):
        inject(*real)


def test_a_fresh_answer_verifies_without_another_block(net: Net, app: App, client: Client) -> None:
    result = client.run(ECHO, [1])
    answer = app.ask()
    with net.paused(slice(2, None)):
        assert net.verify(result, model=ECHO).inputs == {"x": [1]}
        assert net.verify(answer, model=app.model).text == answer.choices[0].message.content
        assert palisade.verify(result.proof.to_bytes(), checkpoint=net.url, model=ECHO)
        with pytest.raises(FalseProofError):
            net.verify(answer.id, model=app.model, text="Goodbye")


def test_the_page_runs_in_parallel(net: Net, tmp_path: Path) -> None:
    """A toy stands in for the page's model, which deploy/release/check-wheel.sh downloads."""
    net.run("model", "import", CHAT, "--name=HuggingFaceTB/SmolLM2-135M-Instruct")
    for name, code in re.findall(r"```python\n# (\S+)\n(.*?)```", PAGE, re.DOTALL):
        (tmp_path / name).write_text(code)
    command = [sys.executable, "-m", "pytest", *PYTEST, "-p", "xdist", "-n2", "--basetemp=tmp"]
    offline = {"HF_ENDPOINT": "http://127.0.0.1:1", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run(command, cwd=tmp_path, env=os.environ | offline, check=True)
    assert len(list(tmp_path.glob("tmp/*/palisade0"))) == 2
    assert not list(tmp_path.rglob("genesis.toml"))


APPLICATION_TESTS = """
from pathlib import Path
from palisade.process import run_command

run_command("model", "import", {echo!r}, "--name=collected")

def test_models_and_decisions(palisade_net, palisade_client):
    assert palisade_client.model(palisade_net.model("mine")).outputs != ("y",)
    run_command("model", "remove", "--local", "mine")
    name = palisade_net.model(Path("digits.onnx"))
    result = palisade_client.run(name, [1], reference="a test's case")
    assert (name, result.outputs["y"]) == ("digits", 1)
    assert palisade_net.verify(result.proof.id, model=name)
"""


@pytest.mark.parametrize("database", ["", "data/chosen.db"])
def test_the_developers_models_and_decisions_are_left_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, database: str
) -> None:
    def developers_files() -> dict[Path, bytes]:
        files = [*tmp_path.glob("data/**/*"), *tmp_path.glob("state/**/records*")]
        return {file: file.read_bytes() for file in files if file.is_file()}

    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    if database:
        monkeypatch.setenv("PALISADE_DATABASE", str(tmp_path / database))
    for name in ("digits", "mine"):
        run_command("model", "import", str(DIGITS), f"--name={name}")
    run_command("database", "retention", "10y", cwd=tmp_path)
    before = developers_files()
    assert any(file.suffix == ".db" for file in before)

    # Another model, whose import takes the name of the developer's.
    shutil.copy(ECHO, tmp_path / "digits.onnx")
    (tmp_path / "test_app.py").write_text(APPLICATION_TESTS.format(echo=str(ECHO)))
    command = [sys.executable, "-m", "pytest", *PYTEST, "--basetemp=tmp"]
    alone = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run(command, cwd=tmp_path, env=os.environ | alone, check=True)
    assert developers_files() == before


def test_the_network_dies_with_a_killed_process(tmp_path: Path) -> None:
    def descendants(pid: int) -> set[int]:
        return {each for child in children_of(pid) for each in (child, *descendants(child))}

    code = f"""
        from palisade.testing import Network
        net = Network({str(tmp_path)!r}, "--nodes=1")
        print(net.genesis)
        input()
    """
    with Program(code) as program:
        genesis = Path(program.read())
        started = descendants(program.process.pid)
        assert genesis.exists()
        assert len(started) >= 3
    wait_until(lambda: not genesis.exists() and all(parent_of(pid) is None for pid in started))


def test_the_plugin_imports_nothing_beyond_pytest() -> None:
    code = "import sys, pytest; old = {*sys.modules}; import pytest_palisade; "
    code += "print({*sys.modules} - old)"
    assert subprocess.check_output([sys.executable, "-c", code]) == b"{'pytest_palisade'}\n"

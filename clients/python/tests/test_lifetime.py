"""Deadlines, interrupts, and the start and end of the processes that the package runs."""

from __future__ import annotations

import gc
import os
import shutil
import signal
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from palisade import Client, Job, MapError, PalisadeError, UnavailableError, verify
from palisade.process import find_binary, run_command
from support import ECHO, Net, Program, children_of, parent_of, wait_until

TIMEOUT = 0.5
# Half of the validators stop the chain. The first node, which clients ask, still takes jobs.
HALF = slice(2, None)


@contextmanager
def times_out() -> Iterator[pytest.ExceptionInfo[PalisadeError]]:
    """The bound leaves time for a busy machine, and is far below the gateway's own timeouts."""
    start = time.monotonic()
    with pytest.raises(PalisadeError, match=f"timed out after {TIMEOUT} s") as caught:
        yield caught
    assert isinstance(caught.value, UnavailableError | MapError)
    assert TIMEOUT <= time.monotonic() - start < TIMEOUT + 3


def test_every_call_ends_at_its_timeout_and_a_retry_pays_once(net: Net, client: Client) -> None:
    model = client.model(ECHO)
    proof = client.run(model, [0]).proof
    before = net.balance(client.address)
    with net.paused():
        for _ in range(2):
            with times_out():
                client.run(model, [1], timeout=TIMEOUT)
        with times_out():
            client.submit(model, [2], timeout=TIMEOUT)
        with times_out() as caught:
            client.map(model, [[3], [4]], timeout=TIMEOUT)
        with times_out():
            client.job(proof.job).result(TIMEOUT)
        with times_out():
            client.push(model, timeout=TIMEOUT)
        with times_out():
            client.checkpoint(timeout=TIMEOUT)
        with times_out():
            verify(proof.to_bytes(), checkpoint=net.url, timeout=TIMEOUT)
        with times_out(), Client.testnet() as new:
            new.run(ECHO, [5], timeout=TIMEOUT)
    assert isinstance(caught.value, MapError)
    running, unsent = caught.value.results
    assert isinstance(running, Job)
    assert unsent is None
    results = [client.run(model, [1]), client.submit(model, [2]).result(), running.result()]
    assert [result.outputs["y"] for result in results] == [1, 2, 3]
    assert before - net.balance(client.address) == sum(result.cost for result in results)


def test_the_timeout_covers_the_start_of_the_gateway(net: Net, tmp_path: Path) -> None:
    """The gateway waits for ever for its key file, which is a named pipe."""
    os.mkfifo(wallet := tmp_path / "wallet.json", 0o600)
    before = children_of(os.getpid())
    with times_out() as caught, Client(net.url, wallet, chain=net.genesis, password="") as client:
        client.run(ECHO, [1], timeout=TIMEOUT)
    assert "the gateway to start" in caught.value.detail
    assert children_of(os.getpid()) <= before


@pytest.mark.parametrize(
    ("call", "sent", "entries"),
    [
        ("[client.run(ECHO, [1])]", 1, ""),
        ("client.map(ECHO, [[1], [2], [3]], parallel=2)", 2, "Job Job NoneType"),
    ],
)
def test_a_program_goes_on_after_ctrl_c(net: Net, call: str, sent: int, entries: str) -> None:
    code = f"""
        client = Client.testnet()
        client.run(ECHO, [0])
        print(client.address), input()
        try:
            {call}
        except KeyboardInterrupt as interrupt:
            print(interrupt)
            print(*(type(entry).__name__ for entry in getattr(interrupt, "results", [])))
        input()
        print(sum(result.cost for result in {call}))
    """
    with Program(code) as program:
        address = program.read()
        before = net.balance(address)
        account = f"/v1/accounts/{address}"
        nonce = net.get(account)["nonce"]
        with net.paused(HALF):
            program.proceed()
            wait_until(lambda: net.get(account)["next_nonce"] == nonce + sent)
            os.killpg(program.process.pid, signal.SIGINT)
            assert "may still run" in program.read()
            assert program.read() == entries
        program.proceed()
        assert int(program.read()) == before - net.balance(address)


@pytest.mark.parametrize("cause", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
@pytest.mark.usefixtures("net")
def test_nothing_outlives_a_program(
    cause: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It has a gateway, and waits in `verify` for a server that never answers."""
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        code = f"""
            client = Client.testnet()
            proof = client.run(ECHO, [1]).proof.to_bytes()
            verify(proof, checkpoint="http://127.0.0.1:{silent.getsockname()[1]}")
        """
        silent.settimeout(120)
        with Program(code) as program, silent.accept()[0] as connection:
            children = children_of(program.process.pid)
            # The third child removes the proof's temporary folder if the program is killed.
            assert (len(children), len(list(tmp_path.glob("palisade-gateway-*")))) == (3, 1)
            program.process.send_signal(cause)
            assert program.process.wait() == -cause
            # Less than the time after which `palisade verify` gives up by itself.
            connection.settimeout(4)
            while connection.recv(4096):
                pass
            wait_until(lambda: all(parent_of(child) is None for child in children))
    assert not list(tmp_path.glob("palisade-*"))


@pytest.mark.usefixtures("net")
def test_a_forked_process_has_its_own_gateway() -> None:
    code = """
        client = Client.testnet()
        model = client.model(ECHO)
        if os.fork():
            os.wait()
        else:
            print(os.getpid()), input()
            print(client.run(model, [7]).outputs["y"])
    """
    with Program(code) as program:
        forked = int(program.read())
        (gateway,) = children_of(program.process.pid) - {forked}
        program.process.kill()
        wait_until(lambda: parent_of(gateway) is None)
        program.proceed()
        assert program.read() == "[7.]"


@pytest.mark.usefixtures("net")
def test_a_gateway_outlives_its_thread_and_ends_with_its_last_user() -> None:
    def submit() -> Job:
        return Client.testnet().submit(ECHO, [1])

    before = children_of(os.getpid())
    with ThreadPoolExecutor(1) as thread:
        job = thread.submit(submit).result()
    (gateway,) = children_of(os.getpid()) - before
    gc.collect()
    assert job.result().outputs["y"] == 1
    del job
    wait_until(lambda: parent_of(gateway) is None)


@pytest.mark.usefixtures("net")
def test_a_killed_gateway_and_a_closed_client_say_so() -> None:
    before = children_of(os.getpid())
    with Client.testnet() as client:
        job = client.submit(ECHO, [1])
        (gateway,) = children_of(os.getpid()) - before
        os.kill(gateway, signal.SIGKILL)
        with pytest.raises(UnavailableError, match="ended with status -9") as caught:
            job.result()
        assert caught.value.job == job.id
    with pytest.raises(PalisadeError, match="the client is closed"):
        client.run(ECHO, [1])


@pytest.mark.usefixtures("net")
def test_a_killed_gateway_leaves_no_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    before = children_of(os.getpid())
    with Client.testnet() as client:
        client.run(ECHO, [1])
        (gateway,) = children_of(os.getpid()) - before
        (state,) = tmp_path.glob("palisade-gateway-*")
        os.kill(gateway, signal.SIGKILL)
        wait_until(lambda: not state.exists())


def test_clients_work_with_a_fresh_testnet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    up = ["testnet", "up", "--detach", "--nodes=1", "--no-gateway"]
    try:
        run_command(*up)
        existing = Client.testnet()
        model = existing.model(ECHO)
        existing.run(model, [1])
        lost = existing.submit(model, [2])
        run_command("testnet", "down")
        run_command(*up, "--fresh")
        with pytest.raises(UnavailableError, match="the testnet was deleted or replaced"):
            lost.result(timeout=10)
        (tmp_path / "src/app").mkdir(parents=True)
        monkeypatch.chdir("src/app")
        with Client.testnet() as new:
            assert new.run(ECHO, [3], timeout=120).model_fee > 0
        assert existing.run(model, [4], timeout=120).outputs["y"] == 4
    finally:
        run_command("testnet", "down", "--purge")
    with pytest.raises(UnavailableError, match="palisade testnet up --detach"):
        Client.testnet()


def test_the_binary_is_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    built = find_binary()
    monkeypatch.setenv("PATH", str(built.parent))
    monkeypatch.setenv("PALISADE", "/nowhere")
    with pytest.raises(PalisadeError, match="is not at PALISADE=/nowhere"):
        verify(b"")
    monkeypatch.delenv("PALISADE")
    assert find_binary() == built
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(PalisadeError, match="Install the wheel for Linux"):
        verify(b"")
    # This is how pip records a wheel's scripts.
    (installed := tmp_path / "lib/palisade_client-0.dist-info").mkdir(parents=True)
    (installed / "RECORD").write_text("../palisade,,\n")
    own = shutil.copy(__file__, tmp_path / "palisade")
    monkeypatch.syspath_prepend(tmp_path / "lib")
    monkeypatch.setenv("PALISADE", str(built))
    assert find_binary() == own

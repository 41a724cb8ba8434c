"""A testnet, sample models, and ways to watch other programs."""

from __future__ import annotations

import csv
import json
import re
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import numpy as np

from palisade import Result
from palisade.process import find_binary, run_command
from palisade.testing import Network

PACKAGE = Path(__file__).resolve().parents[1]
REPOSITORY = PACKAGE.parents[1]
EXAMPLES = REPOSITORY / "examples"
DIGITS = EXAMPLES / "digits/digits.onnx"
ECHO = EXAMPLES / "demo/echo.onnx"
IMAGES = [np.load(EXAMPLES / f"digits/samples/digit-{number:02}.npy") for number in range(6)]
LABELS = [int(word) for word in (EXAMPLES / "digits/samples/labels.txt").read_text().split()[1::2]]


class Net(Network):
    """The plugin's network with four nodes and fast blocks, and ways to look into it."""

    def __init__(self, directory: Path, *options: str) -> None:
        super().__init__(directory, "--block-time=200ms", *options)
        self.url = str(self.nodes[0]["api"])

    def run(self, *arguments: object) -> Any:
        return run_command(*map(str, arguments), cwd=self.directory)

    def run_csv(self, *arguments: object) -> list[dict[str, str]]:
        """Returns the rows that `palisade run --csv` prints."""
        command = [str(find_binary()), "run", "--csv", *map(str, arguments)]
        printed = subprocess.check_output(command, cwd=self.directory, encoding="utf-8-sig")
        return list(csv.DictReader(printed.splitlines()))

    def read(self, path: str) -> bytes:
        with urlopen(self.url + path, timeout=60) as response:
            return bytes(response.read())

    def get(self, path: str) -> Any:
        return json.loads(self.read(path))

    def database_bytes(self) -> bytes:
        """Returns the content of all files of the testnet's database."""
        files = filter(Path.is_file, self.genesis.parent.glob("records.db*"))
        return b"".join(file.read_bytes() for file in files)

    def balance(self, address: str) -> int:
        """Returns the balance once the account's transactions and all jobs are settled."""

        def is_settled() -> bool:
            account = self.get(f"/v1/accounts/{address}")
            escrow = self.get("/v1/chain")["compartments"]["escrow"]
            return bool(account["nonce"] == account["next_nonce"] and escrow == "0")

        self.wait_for_blocks(2)
        wait_until(is_settled)
        return int(self.get(f"/v1/accounts/{address}")["balance"])

    def wait_for_blocks(self, count: int) -> None:
        height = self.get("/v1/status")["height"] + count
        wait_until(lambda: self.get("/v1/status")["height"] >= height)

    def token(self, name: str, role: str) -> str:
        """Creates a named token, and returns it once the network's gateway knows it."""
        token = str(self.run("gateway", "token", "create", name, f"--role={role}")["token"])
        headers = {"Authorization": f"Bearer {token}"}
        request = Request(f"{self.gateway_url}/v1/register/session", headers=headers)

        def is_known() -> bool:
            with suppress(HTTPError), urlopen(request, timeout=60):
                return True
            return False

        wait_until(is_known)
        return token

    @contextmanager
    def gateway(self, *options: str) -> Iterator[tuple[str, str]]:
        """Yields the address and the token of a shared gateway."""
        command = [str(find_binary()), "gateway", "--output=json", "--listen=127.0.0.1:0", *options]
        with subprocess.Popen(command, cwd=self.directory, stdout=subprocess.PIPE) as process:
            try:
                assert process.stdout
                started = json.loads(process.stdout.readline())
                yield started["url"], (self.directory / started["token_file"]).read_text()
            finally:
                process.kill()

    @contextmanager
    def paused(self, nodes: slice = slice(None)) -> Iterator[None]:
        names = [node["name"] for node in self.nodes[nodes]]
        self.run("testnet", "fault", "pause", *names)
        try:
            yield
        finally:
            self.run("testnet", "fault", "resume", *names)


def wait_until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < end, "the condition did not become true"
        time.sleep(0.05)


def snippets(page: Path) -> list[str]:
    return re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)


def paid_for(result: Result) -> int:
    """Returns all that has left the account for a result."""
    return result.cost + result.model_fee + result.model_deposit


def new_model(folder: Path) -> Path:
    """Returns an echo model that nobody has registered, because its name is part of its root."""
    path = folder / f"{folder.name}.onnx"
    path.write_bytes(ECHO.read_bytes())
    return path


class Program:
    """Another Python program. Like a command of a shell, it has its own process group."""

    def __init__(self, code: str) -> None:
        prelude = (
            "import os, signal, sys\nfrom palisade import *\n"
            "signal.signal(signal.SIGINT, signal.default_int_handler)\n"
            f"ECHO = {str(ECHO)!r}\n"
        )
        self.process = subprocess.Popen(
            [sys.executable, "-u", "-c", prelude + textwrap.dedent(code)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def read(self) -> str:
        assert self.process.stdout
        line: str = self.process.stdout.readline()
        assert line, "the program has ended"
        return line.strip()

    def proceed(self) -> None:
        """Answers its call of `input`."""
        print(file=self.process.stdin, flush=True)

    def __enter__(self) -> Program:
        return self

    def __exit__(self, *_: object) -> None:
        with self.process:
            self.process.kill()


def parent_of(pid: int) -> int | None:
    """Returns `None` for a process that has ended."""
    try:
        state, parent = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[:2]
    except OSError:
        return None
    return None if state == "Z" else int(parent)


def children_of(pid: int) -> set[int]:
    processes = (int(path.name) for path in Path("/proc").glob("[0-9]*"))
    return {each for each in processes if parent_of(each) == pid}

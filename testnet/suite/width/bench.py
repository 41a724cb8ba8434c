"""The testnet of a run, and the ways to reach it."""

import contextlib
import functools
import itertools
import json
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Literal

import gateways
import local_net

from palisade import Client
from width.stopwatch import Stopwatch

Mode = Literal["full", "quick"]
TIMEOUT_SECONDS = 300


@dataclass(eq=False)
class Bench:
    net: local_net.LocalNet
    mode: Mode
    exits: contextlib.ExitStack
    numbers: Iterator[int] = field(default_factory=itertools.count)

    @functools.cached_property
    def client(self) -> Client:
        return self.exits.enter_context(Client.testnet(directory=self.net.folder))

    @functools.cached_property
    def gateway(self) -> gateways.Gateway:
        return self.exits.enter_context(gateways.running(self.net, "--key=client-0"))

    @property
    def peer_database(self) -> pathlib.Path:
        """Where the peers store their answers, on the same disk as Palisade does."""
        return pathlib.Path(self.net.folder, "peers.db")

    def new_name(self) -> str:
        return f"n{next(self.numbers):04}"

    def new_path(self, suffix: str = "") -> pathlib.Path:
        return pathlib.Path(self.net.folder, self.new_name() + suffix)

    def command(self, *arguments: object, **variables: str) -> str:
        """Runs `palisade` with these further variables, and returns what it has printed."""
        done = subprocess.run(
            [self.net.program, "--quiet", *map(str, arguments)],
            cwd=self.net.folder,
            env=os.environ | variables,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        assert done.returncode == 0, f"exit {done.returncode}: {done.stdout[-500:]}{done.stderr}"
        return done.stdout

    def push(self, model: object) -> None:
        self.command("model", "push", model)

    def timed_command(self, watch: Stopwatch, *arguments: object, **variables: str) -> Any:
        """Returns the JSON of a command. Parsing it is not timed."""
        with watch:
            printed = self.command("--output=json", *arguments, **variables)
        return json.loads(printed)

    def timed_post(self, watch: Stopwatch, path: str, body: object) -> Any:
        """Returns the JSON of a call to the gateway. Encoding and parsing are not timed."""
        gateway = self.gateway
        encoded = json.dumps(body).encode()
        with watch:
            answer = gateway.post(path, encoded)
        return json.loads(answer)


@contextlib.contextmanager
def running(program: pathlib.Path, mode: Mode) -> Iterator[Bench]:
    """Starts a testnet of four, for a user who has imported no model."""
    with contextlib.ExitStack() as exits:
        home = exits.enter_context(tempfile.TemporaryDirectory())
        os.environ |= {"XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        os.environ["PALISADE"] = str(program.resolve())
        yield Bench(exits.enter_context(local_net.running(program)), mode, exits)

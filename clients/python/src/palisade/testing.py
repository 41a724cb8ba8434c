"""A temporary testnet for the tests of an application. The pytest plugin offers it as fixtures."""

from __future__ import annotations

import re
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Literal, TypeVar

from palisade.arguments import PathLike, count
from palisade.client import Client
from palisade.deadline import Deadline
from palisade.errors import PalisadeError
from palisade.gateway import Gateway, RunningGateway
from palisade.models import ModelSource, name_or_path
from palisade.process import Process, run_command
from palisade.recipient import Verified, verify
from palisade.results import Result

Fault = Literal[
    "no_funds",
    "daily_limit",
    "request_limit",
    "price_limit",
    "busy",
    "queue_full",
    "unavailable",
    "expired",
    "job_failed",
    "false_proof",
    "in_doubt",
    "timeout",
    "answer_lost",
]
_Self = TypeVar("_Self", bound="Network")
_GATEWAY_SECONDS = 60
_STOP_SECONDS = 30


class Network:
    """Real validators and a gateway, on free ports, with their files below `directory`.

    `options` are those of `palisade testnet up`. The network ends and deletes its files with
    `close`, with a `with` block, or with this program, even if that is killed.
    """

    def __init__(self, directory: PathLike, *options: str) -> None:
        self.directory = Path(directory).absolute()
        arguments = ["testnet", "up", "--temporary", *options]
        self._process = Process(arguments, self.directory, stop_seconds=_STOP_SECONDS)
        started = self._process.document.result()
        if started is None:
            ended = PalisadeError("binary.failed", "palisade has not started a testnet")
            raise self._process.failure.result() or ended
        self.gateway_url: str = started["gateway"]["url"]
        """The address for the clients of Hugging Face, Cohere and Triton."""
        self.base_url = f"{self.gateway_url}/v1"
        """The address for OpenAI's clients."""
        self.api_key: str = started["gateway"]["token"]
        self.nodes: list[dict[str, Any]] = started["nodes"]
        """Each has a `name`, and the address of its `api`."""
        self.genesis = Path(started["folder"], "genesis.toml")
        self._gateway = RunningGateway(self.gateway_url, self.api_key)
        self._clients: weakref.WeakSet[Client] = weakref.WeakSet()
        self._models: dict[str | Path, str] = {}
        self._is_failing = False

    def client(self, account: str = "client-0") -> Client:
        """Returns a new client, whose requests `fail` affects too."""
        self._check_not_failing("Create the client before the block.")
        client = Client.testnet(self.genesis.parent.name, account, directory=self.directory)
        self._clients.add(client)
        return client

    def model(self, source: PathLike) -> str:
        """Makes a model ready for requests, and returns the name by which they choose it.

        `source` is a repository on Hugging Face or the name of one of your imports. The `Path` of a
        folder or an ONNX file may have changed, so each network imports it again. Under pytest,
        imports go to a temporary copy of your models.
        """
        with name_or_path(source) as place:
            if place not in self._models:
                name = self._import(place)
                # The user's own home would take precedence over the testnet, and pay real money.
                folder = self.genesis.parent
                options = [f"--home={folder.parent}", f"--net={folder.name}"]
                run_command("model", "push", name, *options, cwd=self.directory)
                self._models[place] = name
            return self._models[place]

    @contextmanager
    def fail(self, fault: Fault, *, times: int | None = None) -> Iterator[None]:
        """Makes the requests in a `with` block fail, including a client's automatic retries.

        With `times`, only that many HTTP requests fail, so `times=1` tests that a retry recovers.
        The network's gateway and each `client` count them separately.

        Raises `AssertionError` if the block has sent no request that could fail.
        """
        self._check_not_failing("Use one block after the other.")
        times = None if times is None else count("times", times)
        self._is_failing = True
        try:
            self._set_fault(fault, times)
            yield
        finally:
            self._is_failing = False
            failed_requests = self._set_fault(None)
        # A short time limit can pass before the request has reached the gateway.
        if not failed_requests and fault != "timeout":
            raise AssertionError(
                f"no request has failed with {fault!r}. The application must run a model through "
                "this network's base_url, gateway_url or client()."
            )

    def verify(self, answer: object, *, model: ModelSource, **expected: Any) -> Verified:
        """Verifies the proof of an answer as its recipient would, without waiting for a block.

        `answer` is a `Result`, a response of OpenAI's client, or an id such as the header
        `x-request-id`. The other arguments and the errors are those of `palisade.verify`.
        """
        if isinstance(answer, Result):
            file = answer.proof.to_bytes()
            checkpoint = answer.proof.checkpoint
        else:
            identifier = str(getattr(answer, "id", answer))
            if not re.fullmatch(r"[0-9a-f]{64}(-\d+)?", identifier):
                hint = "Give a Result, a response with an id, or its header x-request-id."
                raise PalisadeError("usage", f"{answer!r:.80} names no answer", hint)
            file = self._gateway.proof(identifier)
            # A node may be a block behind, but the gateway has verified the block of its answer.
            checkpoint = _call(self._gateway, "status", None)["checkpoint"]
        history = [node["api"] for node in self.nodes]
        return verify(file, checkpoint=checkpoint, history=history, model=model, **expected)

    def reset(self) -> None:
        """Ends any fault, and makes the gateway forget its requests and their idempotency keys.

        Blocks, balances, models and records remain.
        """
        self._is_failing = False
        self._set_fault(None)
        _call(self._gateway, "fault", {"forget_requests": True})

    def close(self) -> None:
        for client in self._clients:
            client.close()
        self._process.stop()

    def __enter__(self: _Self) -> _Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _import(self, source: str | Path) -> str:
        if source in (it["name"] for it in run_command("model", "list", "--local")["models"]):
            return str(source)
        return str(run_command("model", "import", str(source))["name"])

    def _set_fault(self, fault: Fault | None, times: int | None = None) -> int:
        """Returns how many requests the previous fault has affected."""
        failed_requests = 0
        for gateway in [self._gateway, *(client._current.gateway for client in self._clients)]:
            if not gateway.is_closed:
                # Waiting for the nodes to return would only make the test slow.
                gateway.waits_for_nodes = fault is None or times is not None
                answer = _call(gateway, "fault", {"fault": fault, "times": times})
                failed_requests += answer["failed_requests"]
        return failed_requests

    def _check_not_failing(self, hint: str) -> None:
        if self._is_failing:
            raise PalisadeError("usage", "this cannot be done inside a block of fail()", hint)


def _call(gateway: Gateway, path: str, body: object) -> dict[str, Any]:
    return gateway.call(path, body, Deadline(_GATEWAY_SECONDS), "the testnet's gateway")

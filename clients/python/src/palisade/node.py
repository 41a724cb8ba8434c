"""The requests that a client makes of the nodes that it knows."""

from __future__ import annotations

import json
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, TypeVar

from palisade.errors import PalisadeError, UnavailableError, UnprovenError, printable
from palisade.models import InputFile, ModelFile
from palisade.notices import Notices
from palisade.progress import Progress
from palisade.protocol.transactions import JobSpec, SignedTransaction
from palisade.retry import OUTAGE_SECONDS, Backoff, Clock
from palisade.transport import Signer, Transport
from palisade.trust import Trust
from palisade.upload import Upload
from palisade.wallet import Wallet

U64_MAX = (1 << 64) - 1
# How far this machine's clock may be behind.
_SKEW_SECONDS = 60
# A node answers within 5 seconds whether it is ready.
_READY_SECONDS = 6
# Between two attempts to open an event stream.
_STREAM_SECONDS = 2
# Length of an input with its manifest that is sent along with its job.
_SMALL_INPUT_BYTES_MAX = 64 << 10

T = TypeVar("T")


def number(document: dict[str, Any], name: str) -> int:
    """Returns a number, or a string of digits as one; raises `UnprovenError` for others."""
    value = document.get(name)
    if isinstance(value, str) and value.isdecimal() and len(value) <= 20:
        value = int(value)
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value <= U64_MAX:
        raise UnprovenError("api.bad_request", f"the node's answer has no number {name}")
    return value


def objects(document: dict[str, Any], name: str) -> list[dict[str, Any]]:
    """Returns a list of objects; raises `UnprovenError` for anything else."""
    value = document.get(name)
    if not isinstance(value, list) or not all(isinstance(row, dict) for row in value):
        raise UnprovenError("api.bad_request", f"the node's answer has no list {name}")
    return value


@dataclass(frozen=True)
class JobTransaction(SignedTransaction):
    """A transaction that submits a job, with its model and its input."""

    job: str
    """The id of the job."""
    model: ModelFile
    input: InputFile
    has_rivals: bool
    """Whether a rejected transaction had the same nonce."""
    spec: JobSpec


@dataclass(frozen=True)
class ProvenNonce:
    """The nonce of an account's next transaction, after all blocks below `height`."""

    height: int
    nonce: int


@dataclass
class Known:
    """What a node has said lately, so that the next job needs fewer requests."""

    proven: ProvenNonce | None = None
    last_sent: SignedTransaction | None = None
    nonces_until: float = 0
    """Until when jobs use `proven`, if nobody has sent anything after `last_sent`."""
    seats: int = 0
    """The size of the largest first call."""
    balance: int = 0
    terms_until: float = 0
    """Until when `seats`, `balance` and the parameters are used."""


class Node:
    """The known nodes of a chain, of which one is asked at a time.

    With the wallet that signs requests and transactions.
    """

    def __init__(
        self, transports: Sequence[Transport], trust: Trust, wallet: Wallet | None
    ) -> None:
        self._transports = transports
        self._current = 0
        self._seen = 0
        self.genesis = trust.genesis
        self.params = self.genesis.params
        """The last verified parameters."""
        self.trust = trust
        self.optional_wallet = wallet
        self.clock = Clock()
        self.known = Known()
        self._changed_at = 0.0
        """When the client last moved on to another node, by its clock."""
        self.included: dict[int, set[str]] = {}
        """The ids of the transactions in the block that was verified last, by its height."""
        self._notices: Notices | None = None
        self._notices_lock, self._next_stream = threading.Lock(), 0.0

    @property
    def transport(self) -> Transport:
        """The connection to the node that is asked."""
        return self._transports[self._current % len(self._transports)]

    @property
    def failures(self) -> int:
        """How often a node was given up for the next one."""
        return self._current

    def ask_next(self) -> None:
        """Asks the next of the known nodes from now on."""
        self._current += 1
        self.known, self._changed_at = Known(), self.clock.now()

    def transports(self) -> list[Transport]:
        """Returns the connections to all known nodes, first that to the one which is asked."""
        first = self._current % len(self._transports)
        return [*self._transports[first:], *self._transports[:first]]

    def ask_another(self) -> bool:
        """Asks the next of the known nodes from now on. Returns whether there is another one."""
        if len(self._transports) > 1:
            self.ask_next()
        return len(self._transports) > 1

    def limit_wait(self, since: float) -> None:
        """Moves on if this node has kept the client waiting: it could withhold a transaction."""
        if self.clock.now() > max(since, self._changed_at) + self.patience_seconds:
            self.ask_another()

    def ask_another_ready(self) -> bool:
        """Asks another known node from now on that is ready. Returns whether there is one."""
        for _ in self._transports[1:]:
            self.ask_next()
            with suppress(PalisadeError):
                self.check_ready()
                return True
        return False

    @property
    def wallet(self) -> Wallet:
        if self.optional_wallet is None:
            hint = 'Client(url, "wallet.json"); palisade.Wallet.create("wallet.json") makes one.'
            raise PalisadeError("key.unknown", "this needs a wallet", hint)
        return self.optional_wallet

    @property
    def signer(self) -> Signer:
        return Signer(self.wallet.key, self.genesis.id)

    @property
    def poll_seconds(self) -> float:
        """Seconds between two requests for the same thing: the block interval, 0.1 at least."""
        return max(0.1, self.genesis.params["block_interval_ms"] / 1_000)

    @property
    def patience_seconds(self) -> float:
        """How long a node's unproven word can make the client wait: three idle blocks."""
        return 3 * self.params["idle_block_interval_ms"] / 1_000

    def reach(self) -> None:
        """Raises `UnavailableError` unless a known node answers, and asks that one first."""
        for _ in self._transports[1:]:
            try:
                self.height()
            except PalisadeError:
                self.ask_next()
            else:
                return
        self.height()

    def repeat(self, work: Callable[[], T]) -> T:
        """Calls `work` again for up to three minutes while no known node is available.

        After an error that is only one node's claim, each of the others is tried once.

        Only for what is safe to repeat: reads, uploads of blobs, which are stored by their hash,
        and transactions that were sent. `Job.poll` does without, as it is called again anyway.
        """
        backoff = Backoff(self.clock, OUTAGE_SECONDS)
        while True:
            errors = []
            for _ in self._transports:
                asked = self._current
                try:
                    return work()
                except PalisadeError as error:
                    if not (error.is_claim or isinstance(error, UnavailableError)):
                        raise
                    errors.append(error)
                # If each thread moved on after the same failure, they would skip nodes.
                if self._current == asked:
                    self.ask_next()
            claims = [error for error in errors if not isinstance(error, UnavailableError)]
            # A refusal is reported at once. After one false answer, the others are waited for.
            is_lone_lie = len(errors) > len(claims) == 1 and claims[0].code == "proof.false"
            if (claims and not is_lone_lie) or not backoff.wait():
                raise (claims or errors)[-1]

    def check_ready(self) -> int:
        """Returns the height of the node; raises `UnavailableError` unless it is in sync.

        One that is not offers nonces that were used, and knows no new jobs and transactions.
        """
        try:
            self.transport.get("/readyz", _READY_SECONDS)
        except UnavailableError as error:
            detail = f"{self.transport.url} is not ready: {error.detail}"
            raise UnavailableError("api.not_ready", detail, error.hint) from None
        height = self.height()
        if height < self._seen:
            detail = f"{self.transport.url} is at height {height} of {self._seen}"
            raise UnavailableError("api.not_ready", detail)
        return height

    def see(self, height: int) -> None:
        """Notes the height of a block that a node has proven. Nodes below it are not ready."""
        self._seen = max(self._seen, height)

    def look_up(self, path: str) -> dict[str, Any]:
        """Requests something that exists. That it does not is final if a ready node says so."""
        try:
            return self.transport.get(path)
        except PalisadeError as error:
            if error.status == 404:
                self.check_ready()
            raise

    def height(self) -> int:
        """Returns the height of the node.

        Raises `UnprovenError` if it serves another chain, or if the chain is too young for this
        height.
        """
        status = self.transport.get("/v1/status")
        if status.get("chain_id") != self.genesis.id.hex():
            theirs = printable(status.get("chain_id"))
            raise UnprovenError(
                "chain.other", f"the node serves chain {theirs}, not {self.genesis.id.hex()}"
            )
        height = number(status, "height")
        age_ms = max(0, time.time() * 1_000 - self.genesis.time_ms) + _SKEW_SECONDS * 1_000
        if height * self.genesis.params["block_interval_ms"] > age_ms:
            detail = f"the node says height {height}, and the chain is too young for it"
            raise UnprovenError("api.bad_request", detail, "Or this machine's clock is slow.")
        return height

    def account(self, address: str) -> dict[str, Any]:
        return self.transport.get(f"/v1/accounts/{address}")

    def has_waiting(self) -> bool:
        """Returns whether transactions of the wallet wait for a block, as the node says."""
        if self.optional_wallet is None:
            return False
        account = self.account(self.wallet.address)
        return number(account, "nonce") < number(account, "next_nonce")

    def notices(self) -> Notices | None:
        """Returns the open stream of the wallet's jobs; `None` if the node gives none just now."""
        with self._notices_lock:
            # The stream of a node that was given up may be silent about new jobs.
            notices = self._notices
            if notices and notices.transport is self.transport and notices.keep_open():
                return notices
            self._notices = None
            if time.monotonic() >= self._next_stream:
                self._next_stream = time.monotonic() + _STREAM_SECONDS
                with suppress(PalisadeError):
                    self._notices = Notices(self.transport, self.wallet.address)
                    weakref.finalize(self, self._notices.close)
            return self._notices

    def post(self, sent: SignedTransaction) -> None:
        """Sends a transaction to the node, with the input of its job."""
        if not isinstance(sent, JobTransaction):
            self.transport.post("/v1/tx", sent.data)
            return
        try:
            self._post_job(sent)
        except PalisadeError as error:
            if error.code != "job.blob_missing":
                raise
            self.provide(sent.input)
            self._post_job(sent)

    def _post_job(self, sent: JobTransaction) -> None:
        if not _is_small(sent.input):
            self.transport.post("/v1/tx", sent.data)
            return
        parts = {"tx": sent.data, "manifest": sent.input.manifest, "input": sent.input.data}
        body = json.dumps({name: data.hex() for name, data in parts.items()}).encode()
        self.transport.post("/v1/jobs", body, kind="application/json")

    def provide(self, source: InputFile) -> None:
        """Uploads an input, unless it is sent along with its job."""
        if not _is_small(source):
            self.upload(source)

    def upload(self, file: ModelFile | InputFile, lease: str | None = None) -> None:
        """Uploads what a node lacks of a file. `lease` is the root of a registered model."""
        with Progress() as progress:
            self.repeat(
                lambda: Upload(self.transport, self.signer, file, lease).send(self.clock, progress)
            )

    def offer(self, model: ModelFile) -> None:
        """Finds a node that accepts the manifest of a model, and has room for its file."""
        self.repeat(lambda: Upload(self.transport, self.signer, model, None).offer())


def _is_small(source: InputFile) -> bool:
    return len(source.manifest) + len(source.data) <= _SMALL_INPUT_BYTES_MAX

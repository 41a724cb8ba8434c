"""Chains made from parts, and signed with public development keys.

Whoever has the keys of all validators can sign anything, so tests reach each check of a client.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

from palisade.proof import (
    Attester,
    Checkpoint,
    Frontier,
    HistoryPath,
    JobLimits,
    Run,
    Statement,
    StatementPath,
)
from palisade.proof.history import block_leaf
from palisade.proof.merkle import Subtree, root_of
from palisade.protocol.blocks import Certificate, ValidatorSet
from palisade.protocol.digests import sha256, tagged
from palisade.protocol.encoding import Reader, items, octets, optional, text, u8, u16, u32, u64
from palisade.protocol.genesis import Genesis
from palisade.protocol.keys import SecretKey, address_of
from palisade.protocol.manifests import Reference
from palisade.protocol.prices import FUEL_STEP, rent, round_up
from palisade.protocol.state import PARAMS_KEY, StatePath, account_key, account_nonce
from palisade.protocol.tensors import OUTPUT_STEP_BYTES
from palisade.protocol.transactions import JobSpec, SignedTransaction, job_id, read_signed

REPOSITORY = Path(__file__).parents[3]
GENESIS_FILE = REPOSITORY / "clients" / "rust" / "tests" / "data" / "genesis.toml"
GENESIS = GENESIS_FILE.read_bytes()
CHAIN = Genesis.parse(GENESIS)
# An output blob with `label` = i64[1] 1.
RESULT = bytes(32) + u16(1) + b"\5label\7\1" + u64(1) + (1).to_bytes(8, "little")
_SUBMIT_JOB, _REGISTER_MODEL = u32(5), u32(18)
_SEED = 42
_SECRETS: dict[bytes, SecretKey] = {}


def padded(blob: bytes) -> bytes:
    return blob + bytes(-len(blob) % OUTPUT_STEP_BYTES)


@cache
def consensus_key(name: str, rotation: int) -> bytes:
    key = SecretKey(tagged("dev-key", u64(_SEED + rotation), f"{name}/consensus".encode()))
    _SECRETS[key.public] = key
    return key.public


@cache
def certificate(chain: bytes, height: int, block: bytes, signers: ValidatorSet) -> bytes:
    vote, keys = Certificate(height, 0, block, ()), sorted(each.key for each in signers.members)
    signatures = (key + _SECRETS[key].sign(vote.vote_digest(chain, key)) for key in keys)
    return u64(height) + u32(0) + block + items(signatures)


@dataclass
class Block:
    header: bytes
    body: bytes
    statement: Statement | None
    before: Frontier
    state: dict[bytes, bytes]
    """The state before the block."""
    signers: ValidatorSet
    next_set: ValidatorSet

    @property
    def id(self) -> bytes:
        return tagged("block", self.header)

    @property
    def results_root(self) -> bytes:
        return root_of([self.statement.leaf_hash()] if self.statement else [])


class Chain:
    """Includes each transaction at once, and answers each job with `result` in the same block."""

    def __init__(self, genesis: bytes = GENESIS, earlier: Sequence[bytes] = ()) -> None:
        """`earlier` are the leaves of a predecessor."""
        self.file, self.genesis = genesis, Genesis.parse(genesis)
        self.lock = threading.RLock()
        self.blocks: dict[int, Block] = {}
        self.leaves, self.history = list(earlier), Frontier()
        for leaf in earlier:
            self.history.push(leaf)
        # Ahead of the clock, so that blocks stay recent however slowly a test runs.
        self.time_ms = int(time.time() + 3_600) * 1_000
        self.voters = self._voters(0)
        self.state: dict[bytes, bytes] = {}
        self.set_params()
        self.result = RESULT
        self.changes: dict[str, Any] = {}
        """Fields that new statements have in place of the usual ones."""
        self.fuel: Callable[[JobSpec], int] = lambda _: 125_605
        """What a job needs. With a lower limit, it runs out of fuel."""
        self.lease_until_ms: int | None = 1 << 60
        """The end of the one lease that stands for those of all models."""
        self.is_held = True
        self.loadable_bytes_max = 8 << 30
        self.other_leases_bytes = 0
        self.rents: list[int] = []
        """What each registration has paid."""
        self.is_queue_full = False
        """Whether only jobs with a priority fee are taken."""
        self.is_halted = False
        self.waiting: dict[int, SignedTransaction] = {}
        self.heights: dict[str, int] = {}
        """The block of each transaction and of each job, by id."""
        self.jobs: dict[str, tuple[int, bytes]] = {}
        """Nonce and body of each included transaction, by the id that it has as a job."""
        self.grow(7)

    @property
    def height(self) -> int:
        return len(self.blocks)

    @property
    def checkpoint(self) -> str:
        return str(Checkpoint.of(self.history))

    @property
    def specs(self) -> list[JobSpec]:
        """Those of the included jobs, in their order."""
        bodies = (body for _, body in self.jobs.values() if body.startswith(_SUBMIT_JOB))
        return [JobSpec.read(Reader(body)) for body in bodies]

    @property
    def lease_state(self) -> str:
        if (self.lease_until_ms or 0) <= self.time_ms:
            return "unregistered"
        return "ready" if self.is_held else "pending"

    def nonce(self, address: bytes) -> int:
        return account_nonce(self.state.get(account_key(address)))

    def set_params(self, **changed: int) -> None:
        self.params = self.genesis.params | changed
        self.state[PARAMS_KEY] = u8(1) + items(text(n) + u64(v) for n, v in changed.items())

    def grow(self, blocks: int) -> None:
        for _ in range(blocks):
            self._commit(self.voters)

    def rotate(self, rotation: int) -> None:
        """All validators replace their keys."""
        self._commit(self._voters(rotation))
        self.grow(5)

    def take(self, data: bytes) -> str | None:
        """Returns the code with which a node refuses a transaction, if it does."""
        sent = read_signed(self.genesis.id, data)
        client = address_of(sent.signer)
        with self.lock:
            if sent.nonce < self.nonce(client):
                return None if sent.id.hex() in self.heights else "tx.stale_nonce"
            if sent.valid_until <= self.height:
                return "tx.expired"
            if refusal := self._refusal(sent.body):
                return refusal
            if self.waiting.setdefault(sent.nonce, sent) != sent:
                return "mempool.replace_fee"
            self.include_waiting(client)
        return None

    def include_waiting(self, client: bytes) -> None:
        while not self.is_halted and (sent := self.waiting.pop(self.nonce(client), None)):
            job = job_id(self.genesis.id, client, sent.nonce, sent.body[:-1])
            statement = self._statement(job, sent) if sent.body.startswith(_SUBMIT_JOB) else None
            if sent.body.startswith(_REGISTER_MODEL):
                self.lease_until_ms, due, _ = self._lease(sent.body)
                self.rents.append(due)
            self._commit(self.voters, [sent.data], statement)
            self.state[account_key(client)] = u8(1) + u64(0) + u64(sent.nonce + 1)
            self.heights[sent.id.hex()] = self.heights[job.hex()] = self.height
            self.jobs[job.hex()] = sent.nonce, sent.body
            self.grow(1)

    def light_block(self, height: int) -> str:
        block = self.blocks[height]
        signed = certificate(self.genesis.id, height, block.id, block.signers)
        return (block.header + signed + block.next_set.encode()).hex()

    def checkpoint_block(self, height: int) -> str:
        block = self.blocks[height]
        before = u64(block.before.size) + items(block.before.roots)
        return (block.header + block.results_root + before + block.next_set.encode()).hex()

    def certified_statement(self, job: str) -> dict[str, str]:
        block = self.blocks[self.heights[job]]
        assert block.statement
        index, siblings = block.before.size, block.before.path_of_next()
        return {
            "statement": block.statement.encode().hex(),
            "path": StatementPath(0, 1, (), block.id, index, index + 1, siblings).encode().hex(),
            "light_block": self.light_block(self.heights[job] + 1),
        }

    def state_proof(self, key: bytes) -> dict[str, str | None]:
        state = self.blocks[self.height].state
        path = state_path(state, key)
        leaf = b"".join(path.leaf) if path.leaf else None
        return {
            "record": state[key].hex() if key in state else None,
            "path": (items(path.siblings) + optional(leaf)).hex(),
            "light_block": self.light_block(self.height),
        }

    def path(self, index: int, size: int) -> HistoryPath:
        def read(subtree: Subtree) -> bytes:
            return root_of(self.leaves[subtree.position << subtree.level :][: 1 << subtree.level])

        return HistoryPath.read(index, size, read)

    def _refusal(self, body: bytes) -> str | None:
        if body.startswith(_REGISTER_MODEL):
            _, due, max_rent = self._lease(body)
            return "model.rent_too_high" if due > max_rent else None
        if not body.startswith(_SUBMIT_JOB):
            return None
        if self.is_queue_full and not JobSpec.read(Reader(body)).priority_fee:
            return "job.queue_full"
        codes = {"unregistered": "model.not_registered", "pending": "model.not_ready"}
        return codes.get(self.lease_state)

    def _lease(self, body: bytes) -> tuple[int, int, int]:
        """The end of the lease after a registration, its rent, and the most that it allows."""
        reader, start = Reader(body[4:]), max(self.time_ms, self.lease_until_ms or 0)
        model, until = Reference(reader.u64(), reader.take(32)), max(start, reader.u64())
        due = rent(self.params, self.other_leases_bytes, model.file_bytes, until - start)
        assert due is not None
        return until, due, reader.u64()

    def _voters(self, rotation: int) -> ValidatorSet:
        names, members = self.genesis.names, self.genesis.voters.members
        return ValidatorSet(
            tuple(replace(each, key=consensus_key(names[each.id], rotation)) for each in members)
        )

    def _commit(
        self, next_set: ValidatorSet, sent: Sequence[bytes] = (), statement: Statement | None = None
    ) -> None:
        parent = self.blocks[self.height].id if self.blocks else self.genesis.id
        body, before = items(map(octets, sent)), Frontier(self.history.size, self.history.roots[:])
        header = u8(1) + u64(self.height + 1) + u64(self.time_ms) + parent + _root(self.state, 0)
        header += Checkpoint.of(before).encode() + tagged("body", body) + next_set.digest()
        header += bytes(32 + 4 + 80 + 64)
        block = Block(header, body, statement, before, dict(self.state), self.voters, next_set)
        self.leaves.append(block_leaf(block.id, block.results_root))
        self.history.push(self.leaves[-1])
        self.blocks[self.height + 1], self.voters = block, next_set

    def _statement(self, job: bytes, sent: SignedTransaction) -> Statement:
        spec, genesis = JobSpec.read(Reader(sent.body)), self.genesis
        fuel, result = round_up(self.fuel(spec), FUEL_STEP), padded(self.result)
        statement = Statement(
            version=1,
            chain=genesis.id,
            chain_name=genesis.name,
            is_local=genesis.is_local,
            height=self.height + 1,
            time_ms=self.time_ms,
            job=job,
            client=address_of(sent.signer),
            payer=address_of(sent.signer),
            model_root=spec.model.model_root(),
            input_root=spec.input.input_root(),
            outputs=spec.outputs,
            limits=JobLimits(spec.fuel_limit, spec.output_bytes, spec.memory_bytes),
            engine=spec.engine,
            conformance=bytes(32),
            outcome="ok" if fuel <= spec.fuel_limit else "fuel_exhausted",
            run=Run(tagged("result", result), len(result), min(fuel, spec.fuel_limit)),
            cost_max=20_404,
            is_contested=False,
            attesters=tuple(Attester(each, 1) for each in list(genesis.names)[:2]),
            total_power=4,
        )
        return replace(statement, **self.changes)


def state_path(state: dict[bytes, bytes], key: bytes) -> StatePath:
    """Returns the path to the record of a key, or to where it would be."""
    siblings: list[bytes] = []
    while len(state) > 1:
        depth = len(siblings)
        halves, side = _halves(state, depth), _bit(key, depth)
        siblings.append(_root(halves[1 - side], depth + 1))
        state = halves[side]
    return StatePath(tuple(siblings), next(((sha256(k), sha256(state[k])) for k in state), None))


def _root(state: dict[bytes, bytes], depth: int) -> bytes:
    if not state:
        return b"SPARSE_MERKLE_PLACEHOLDER_HASH__"
    if len(state) == 1:
        ((key, value),) = state.items()
        return sha256(b"JMT::LeafNode" + sha256(key) + sha256(value))
    roots = (_root(half, depth + 1) for half in _halves(state, depth))
    return sha256(b"JMT::IntrnalNode" + b"".join(roots))


def _halves(state: dict[bytes, bytes], depth: int) -> list[dict[bytes, bytes]]:
    return [{key: state[key] for key in state if _bit(key, depth) == side} for side in (0, 1)]


def _bit(key: bytes, depth: int) -> int:
    return sha256(key)[depth // 8] >> (7 - depth % 8) & 1

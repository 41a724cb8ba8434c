"""The proof file and its parts."""

import json
from base64 import b64decode, b64encode
from dataclasses import dataclass

from formats import merkle
from formats.encoding import U8, U16, U32, U64, Address, Hash, Record


@dataclass
class Checkpoint(Record):
    size: U64
    root: Hash

    @classmethod
    def parse(cls, text):
        size, root = text.split(":")
        return cls(int(size), bytes.fromhex(root))

    def __str__(self):
        return f"{self.size}:{self.root.hex()}"


@dataclass
class Run(Record):
    result_root: Hash
    output_bytes: U32
    fuel: U64


@dataclass
class Statement(Record):
    version: U8
    chain: Hash
    chain_name: str
    is_local: U8
    height: U64
    time_ms: U64
    job: Hash
    client: Address
    client_name: str | None
    model_root: Hash
    # Its name, and when it was listed.
    listing: tuple[str, U64] | None
    input_root: Hash
    fuel_limit: U64
    output_bytes_limit: U64
    memory_bytes_limit: U64
    engine: U16
    conformance: Hash
    outcome: str
    run: Run | None
    cost_max: U64
    is_contested: U8
    attesters: list[tuple[Hash, str | None, U64]]
    total_power: U64


@dataclass
class StatementPath(Record):
    position: U64
    count: U64
    in_block: list[Hash]
    block: Hash
    index: U64
    size: U64
    in_history: list[Hash]

    def results_root(self, statement: bytes):
        return merkle.climb(merkle.leaf_hash(statement), self.position, self.count, self.in_block)

    def block_leaf(self, statement: bytes):
        """The hash that the block has in the history, if it contains this encoded statement."""
        return merkle.leaf_hash(self.block + self.results_root(statement))

    def checkpoint(self, statement: bytes):
        leaf = self.block_leaf(statement)
        return Checkpoint(self.size, merkle.climb(leaf, self.index, self.size, self.in_history))


@dataclass
class Origin(Record):
    repository: str
    commit: str
    task: str
    precision: str
    recipe: U32
    options: list[str]


@dataclass
class ModelSummary(Record):
    file_bytes: U64
    name: str
    licence: str
    origin: Origin | None
    manifest: Hash


@dataclass
class Leaf(Record):
    index: U32
    count: U32
    siblings: list[Hash]
    # The salt of a half that is disclosed, or else its hash.
    request: Hash
    response: Hash
    limits: tuple[U64, U64, U64] | None


class ProofFile:
    """`parts` has the bytes of each member by name, and the properties decode them."""

    TEXTS = ("charset", "request", "response")

    def __init__(self, file):
        members = json.loads(file)
        self.schema = members.pop("schema")
        self.checkpoint = Checkpoint.parse(members.pop("checkpoint"))
        self.parts = {
            name: text.encode() if name in self.TEXTS else b64decode(text)
            for name, text in members.items()
        }

    def to_bytes(self):
        members = {"schema": self.schema, "checkpoint": str(self.checkpoint)}
        for name, part in self.parts.items():
            members[name] = (part if name in self.TEXTS else b64encode(part)).decode()
        return json.dumps(members, indent=2).encode() + b"\n"

    @property
    def statement(self) -> Statement:
        return Statement.decode(self.parts["statement"])

    @property
    def path(self) -> StatementPath:
        return StatementPath.decode(self.parts["path"])

    @property
    def model(self) -> ModelSummary:
        return ModelSummary.decode(self.parts["model"])

    @property
    def leaf(self) -> Leaf:
        return Leaf.decode(self.parts["leaf"])

    @property
    def request(self):
        return json.loads(self.parts["request"])

    @property
    def response(self):
        return json.loads(self.parts["response"])

"""The proof file and its parts."""

import json
from base64 import b64decode, b64encode
from dataclasses import dataclass

from formats import merkle
from formats.encoding import U8, U16, U32, U64, Address, Hash, Record
from formats.tensors import read_input, read_output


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
    model_root: Hash
    input_root: Hash
    outputs: list[str]
    fuel_limit: U64
    output_bytes_limit: U64
    memory_bytes_limit: U64
    engine: U16
    conformance: Hash
    outcome: str
    run: Run | None
    cost_max: U64
    is_contested: U8
    attesters: list[tuple[Hash, U64]]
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

    def block_leaf(self, statement: bytes):
        """The hash that the block has in the history, if it contains this encoded statement."""
        leaf = merkle.leaf_hash(statement)
        results_root = merkle.climb(leaf, self.position, self.count, self.in_block)
        return merkle.leaf_hash(self.block + results_root)

    def checkpoint(self, statement: bytes):
        leaf = self.block_leaf(statement)
        return Checkpoint(self.size, merkle.climb(leaf, self.index, self.size, self.in_history))


@dataclass
class ModelSummary(Record):
    file_bytes: U64
    name: str
    licence: str
    card: bytes
    manifest: Hash


@dataclass
class Note(Record):
    salt: Hash
    entries: list[tuple[str, str]]


@dataclass
class Token(Record):
    is_control: U8
    data: bytes


@dataclass
class Vocabulary(Record):
    """Some tokens with their ids, and the hashes that stand for all others."""

    tokens: list[tuple[U32, Token]]
    hashes: list[Hash]

    @classmethod
    def whole(cls, tokens):
        return cls(list(enumerate(tokens)), [])

    def root(self, size):
        leaves = {number: merkle.leaf_hash(token.encode()) for number, token in self.tokens}
        return merkle.root(size, leaves, self.hashes)


class ProofFile:
    """`parts` has the bytes of each part by name, and the properties decode them."""

    def __init__(self, file):
        members = json.loads(file)
        self.schema = members.pop("schema")
        self.checkpoint = Checkpoint.parse(members.pop("checkpoint"))
        self.parts = {name: b64decode(text) for name, text in members.items()}

    def to_bytes(self):
        members = {"schema": self.schema, "checkpoint": str(self.checkpoint)}
        members |= {name: b64encode(part).decode() for name, part in self.parts.items()}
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
    def note(self) -> Note:
        return Note.decode(self.parts["note"])

    @property
    def vocabulary(self) -> Vocabulary:
        return Vocabulary.decode(self.parts["vocabulary"])

    @property
    def inputs(self):
        return read_input(self.parts["input_manifest"], self.parts["input"])

    @property
    def outputs(self):
        return read_output(self.parts["output"])

"""The genesis file: parameters and first validators of a chain."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from palisade.proof import Checkpoint, Frontier
from palisade.protocol.blocks import Member, ValidatorSet
from palisade.protocol.digests import chain_id
from palisade.protocol.encoding import MalformedError, Reader
from palisade.protocol.identifiers import parse_address, validator_id
from palisade.protocol.keys import read_key

GENESIS_BYTES_MAX = 8 << 30
"""That of a successor chain lists all accounts."""
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\"}
_PAIR = re.compile(r'(\w+) *= *(?:(\d[\d_]{0,39})|"((?:[^"\\]|\\.)*)"|(\[[\w", ]*\])) *(?:#.*)?')
_HEADING = re.compile(r"\[\[?([\w.]+)\]\]? *(?:#.*)?")

Table = dict[str, int | str]


@dataclass(frozen=True)
class Genesis:
    """A parsed genesis file. The hash of its bytes is the id of the chain."""

    id: bytes
    name: str
    time_ms: int
    """Unix time before the first block."""
    params: dict[str, int]
    """First parameters of the chain by name: upal, bytes, blocks, milliseconds or fuel."""
    voters: ValidatorSet
    names: dict[bytes, str] = field(repr=False)
    """What the first validators call themselves, by id."""
    history: Checkpoint
    """The history that this chain continues; empty unless it is a successor."""

    @property
    def is_local(self) -> bool:
        """Whether this is a development chain, whose keys are public."""
        return self.name.startswith(("palisade-local-", "palisade-dev-"))

    @classmethod
    def parse(cls, data: bytes) -> Genesis:
        """Reads a genesis file as Palisade writes it; raises `MalformedError` for anything else."""
        if len(data) > GENESIS_BYTES_MAX:
            raise MalformedError(
                f"genesis of {len(data)} bytes, at most {GENESIS_BYTES_MAX} allowed"
            )
        chain = chain_id(data)
        tables = _tables(data)
        members, names = [], {}
        try:
            for row in tables["validator"]:
                operator = parse_address(str(row["operator"]))
                identifier = validator_id(chain, operator, 0)
                key = read_key(Reader(bytes.fromhex(str(row["consensus_pk"]))))
                power = row.get("pool.power", row["self_bond"])
                members.append(Member(identifier, key, int(power)))
                names[identifier] = str(row["moniker"])
            params = {name: int(value) for name, value in tables["params"][0].items()}
            name, time_ms = str(tables[""][0]["chain_name"]), int(tables[""][0]["time_ms"])
            history = Checkpoint.of(Frontier.parse(str(tables[""][0].get("history", 0))))
        except (KeyError, ValueError) as error:
            raise MalformedError(f"genesis: {error}") from error
        members.sort(key=lambda member: member.id)
        return cls(chain, name, time_ms, params, ValidatorSet(tuple(members)), names, history)


def _tables(data: bytes) -> dict[str, list[Table]]:
    """Parses the tables of the file by name. The name of the first one is empty.

    A genesis is plain TOML: headings, and keys with a number, a text or a list. Lists are not read.
    """
    tables: dict[str, list[Table]] = {"": [{}]}
    current, prefix = tables[""][0], ""
    for number, line in enumerate(data.decode(errors="replace").split("\n"), 1):
        line = line.strip()
        if not line or line.startswith("#"):
            continue
        if heading := _HEADING.fullmatch(line):
            if heading[1] == "validator.pool" and "validator" in tables:
                current, prefix = tables["validator"][-1], "pool."
            else:
                current, prefix = {}, ""
                tables.setdefault(heading[1], []).append(current)
            continue
        pair = _PAIR.fullmatch(line)
        if pair is None or prefix + pair[1] in current:
            raise MalformedError(f"genesis: line {number} is no new key with a number or text")
        digits, quoted = pair[2], pair[3]
        current[prefix + pair[1]] = int(digits) if digits else _unescape(quoted or "")
    return tables


def _unescape(text: str) -> str:
    return re.sub(r"\\(.)", lambda match: _ESCAPES.get(match[1], match[0]), text)

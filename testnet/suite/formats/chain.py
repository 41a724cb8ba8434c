"""Keys, transactions and blocks."""

from dataclasses import dataclass
from typing import Annotated

from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from formats.encoding import U8, U32, U64, Hash, PublicKey, Record, Signature, tagged, take
from formats.proofs import Checkpoint

BECH32_DIGITS = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
WALLET_KEY = 0
TRANSFER = 0
BOND = 2
UNBOND = 3
SUBMIT_JOB = 5
REGISTER_MODEL = 15


class Key:
    def __init__(self, secret):
        self._key = ec.derive_private_key(int.from_bytes(secret, "big"), ec.SECP256K1())
        point = self._key.public_key()
        self.public = point.public_bytes(Encoding.X962, PublicFormat.CompressedPoint)

    def sign(self, digest):
        scheme = ec.ECDSA(utils.Prehashed(SHA256()), deterministic_signing=True)
        r, s = utils.decode_dss_signature(self._key.sign(digest, scheme))
        return r.to_bytes(32, "big") + min(s, self._key.curve.group_order - s).to_bytes(32, "big")


def address_of(public_key):
    return tagged("address", public_key)[:20]


def id_bytes(text):
    """The bytes of `pal1…` or `palval1…`, without the version byte and the checksum."""
    bits = "".join(f"{BECH32_DIGITS.index(digit):05b}" for digit in text.rpartition("1")[2][:-6])
    return bytes(int(bits[at : at + 8], 2) for at in range(8, len(bits) - 7, 8))


@dataclass
class TransactionHead(Record):
    """How a wallet's transaction begins. The fields of its kind and the signature follow."""

    version: U8
    key_kind: U8
    signer: PublicKey
    nonce: U64
    fee: U64
    valid_until: U64
    has_anchor: U8
    kind: U32


@dataclass
class Header(Record):
    version: U8
    height: U64
    time_ms: U64
    parent: Hash
    state_root: Hash
    history: Checkpoint
    body: Hash
    next_set: Hash
    # The proposer, its round and its signature. Version 2 has two hashes before the signature.
    proposal: Annotated[bytes, 32 + 4 + 64]

    @classmethod
    def read(cls, stream):
        header = super().read(stream)
        if header.version == 2:
            header.proposal += take(stream, 2 * 32)
        return header

    @property
    def id(self):
        return tagged("block", self.encode())


@dataclass
class Block(Record):
    header: Header
    transactions: list[bytes]


@dataclass
class Validator(Record):
    id: Hash
    key: PublicKey
    power: U64


@dataclass
class Certificate(Record):
    height: U64
    round: U32
    block: Hash
    signatures: list[tuple[PublicKey, Signature]]


@dataclass
class LightBlock(Record):
    header: Header
    certificate: Certificate
    next_set: list[Validator]


@dataclass
class TrustedHeader(Record):
    """The file in which a client keeps the newest header that it has verified."""

    chain: Hash
    height: U64
    time_ms: U64
    history: Checkpoint
    voters: list[Validator]

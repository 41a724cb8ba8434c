"""secp256k1 keys. Public keys are compressed, signatures are `r ‖ s` with low s."""

from __future__ import annotations

import secrets
from functools import lru_cache

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import (
    Prehashed,
    decode_dss_signature,
    encode_dss_signature,
)
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from palisade.protocol.digests import tagged
from palisade.protocol.encoding import MalformedError, Reader

ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
KEY_BYTES = 33
SIGNATURE_BYTES = 64


@lru_cache(maxsize=1024)
def _point(key: bytes) -> ec.EllipticCurvePublicKey:
    if len(key) != KEY_BYTES or key[0] not in (2, 3):
        raise MalformedError("not a compressed public key")
    try:
        return ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256K1(), key)
    except ValueError as error:
        raise MalformedError("not a point of the curve") from error


def read_key(reader: Reader) -> bytes:
    """Reads a public key; raises `MalformedError` unless it is a point of the curve."""
    key = reader.take(KEY_BYTES)
    _point(key)
    return key


# The results of one block come with the same certificate.
@lru_cache(maxsize=1024)
def verify(key: bytes, digest: bytes, signature: bytes) -> bool:
    """Returns whether the signature over this digest is valid and has a low s."""
    r, s = int.from_bytes(signature[:32], "big"), int.from_bytes(signature[32:], "big")
    if len(signature) != SIGNATURE_BYTES or s > ORDER // 2:
        return False
    try:
        _point(key).verify(encode_dss_signature(r, s), digest, ec.ECDSA(Prehashed(SHA256())))
    except (InvalidSignature, MalformedError):
        return False
    return True


def address_of(key: bytes) -> bytes:
    """Returns the address of the account of a public key: 20 bytes."""
    return tagged("address", key)[:20]


class SecretKey:
    """A secret key. Its `repr` does not show it."""

    def __init__(self, scalar: bytes) -> None:
        number = int.from_bytes(scalar, "big")
        if len(scalar) != 32 or not 0 < number < ORDER:
            raise MalformedError("not a secp256k1 secret key")
        self._key = ec.derive_private_key(number, ec.SECP256K1())
        self.public = self._key.public_key().public_bytes(
            Encoding.X962, PublicFormat.CompressedPoint
        )

    @classmethod
    def random(cls) -> SecretKey:
        return cls((secrets.randbelow(ORDER - 1) + 1).to_bytes(32, "big"))

    def expose(self) -> bytes:
        """Returns the 32 secret bytes, which a wallet file encrypts."""
        return self._key.private_numbers().private_value.to_bytes(32, "big")

    def sign(self, digest: bytes) -> bytes:
        """Signs a digest deterministically (RFC 6979)."""
        scheme = ec.ECDSA(Prehashed(SHA256()), deterministic_signing=True)
        r, s = decode_dss_signature(self._key.sign(digest, scheme))
        return r.to_bytes(32, "big") + min(s, ORDER - s).to_bytes(32, "big")

    def __repr__(self) -> str:
        return "SecretKey([redacted])"

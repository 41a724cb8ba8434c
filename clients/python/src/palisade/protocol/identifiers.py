"""Text forms of accounts and validators: bech32m (BIP-350) of a zero byte and the id.

`pal1…` is an account of 20 bytes, `palval1…` a validator of 32.
"""

from __future__ import annotations

from functools import lru_cache

from palisade.protocol.digests import tagged
from palisade.protocol.encoding import MalformedError, u64

_ALPHABET = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
_BECH32M = 0x2BC830A3
_GENERATORS = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)
_TEXT_MAX = 90


def _checksum(prefix: str, values: list[int]) -> int:
    spread = [ord(c) >> 5 for c in prefix] + [0] + [ord(c) & 31 for c in prefix]
    state = 1
    for value in spread + values:
        top = state >> 25
        state = (state & 0x1FFFFFF) << 5 ^ value
        for bit, generator in enumerate(_GENERATORS):
            state ^= generator if top >> bit & 1 else 0
    return state


def _regroup(values: list[int], width: int, to: int) -> tuple[list[int], int, int]:
    """Regroups bits from `width` to `to`. Also returns the remaining bits and their number."""
    buffer = bits = 0
    out = []
    for value in values:
        buffer, bits = buffer << width | value, bits + width
        while bits >= to:
            bits -= to
            out.append(buffer >> bits & ((1 << to) - 1))
        buffer &= (1 << bits) - 1
    return out, buffer, bits


def _write(prefix: str, identifier: bytes) -> str:
    values, left, bits = _regroup([0, *identifier], 8, 5)
    if bits:
        values.append(left << 5 - bits)
    check = _checksum(prefix, values + [0] * 6) ^ _BECH32M
    values += [check >> 5 * place & 31 for place in reversed(range(6))]
    return f"{prefix}1" + "".join(_ALPHABET[value] for value in values)


def _read(text: str, prefix: str, length: int) -> bytes:
    found, separator, payload = text.rpartition("1")
    if found != prefix or not separator or len(text) > _TEXT_MAX:
        raise MalformedError(f"{text!r} does not begin with {prefix}1")
    values = [_ALPHABET.find(character) for character in payload]
    if -1 in values or _checksum(prefix, values) != _BECH32M:
        raise MalformedError(f"{text!r} is mistyped: its check sum is wrong")
    data, left, bits = _regroup(values[:-6], 5, 8)
    if left or bits > 4 or len(data) != length + 1 or data[0] != 0:
        raise MalformedError(f"{text!r} is not version 0 with {length} bytes")
    return bytes(data[1:])


def address_text(address: bytes) -> str:
    return _write("pal", address)


def parse_address(text: str) -> bytes:
    """Returns the 20 bytes of `pal1…`; raises `MalformedError` for mistyped text."""
    return _read(text, "pal", 20)


@lru_cache(maxsize=256)
def validator_text(identifier: bytes) -> str:
    return _write("palval", identifier)


def parse_validator(text: str) -> bytes:
    """Returns the 32 bytes of `palval1…`; raises `MalformedError` for mistyped text."""
    return _read(text, "palval", 32)


def validator_id(chain: bytes, operator: bytes, registration_nonce: int) -> bytes:
    """Returns the permanent id of a validator. Those of the genesis have nonce 0."""
    return tagged("validator", chain, operator, u64(registration_nonce))

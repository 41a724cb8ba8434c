"""Random changes to receipts: some keep them true, most do not, and each reaches another check."""

from __future__ import annotations

import json
from collections.abc import Callable
from random import Random

import forge
from forge import CONSENSUS, IDS, NAMES, Draft, Link, dev_key
from palisade.protocol.digests import sha256, tagged
from palisade.protocol.encoding import u8, u32, u64

Mutation = Callable[[Random, Draft], None]
RESULT = (forge.DATA / "result.bin").read_bytes()


def phase(random: Random, draft: Draft) -> None:
    plain = [u32(code) for code in (0, 1, 2, 3, 3, 5, 6, 7, 8)]
    draft.phase = random.choice(plain + [u32(4) + u32(detail) for detail in range(4)])


def answer(random: Random, draft: Draft) -> None:
    outcome, root, fuel = draft.answer or (0, bytes(32), 0)
    draft.answer = random.choice(
        [
            None,
            (random.randrange(7), root, fuel),
            (outcome, sha256(root), fuel),
            (0, root, fuel + 1),
        ]
    )


def threshold(random: Random, draft: Draft) -> None:
    draft.threshold = random.choice([0, 1, 1, 2])


def stakes(random: Random, draft: Draft) -> None:
    """Stakes at the thresholds, and beyond the range of their sum."""
    draft.total_stake = random.choice([0, 6, 6, 6, (1 << 64) - 1])
    for seat in draft.seats:
        seat.stake = random.choice([0, 1, 1, 2, 4, 5, (1 << 64) - 1])


def silence(random: Random, draft: Draft) -> None:
    """One seat has not attested."""
    seat = random.choice(draft.seats)
    plain = [u32(code) for code in (0, 3, 5, 6, 7)]
    declined = u32(2) + u8(random.randrange(11))
    seat.answer, seat.state = None, random.choice([*plain, declined, declined, u32(4) + u64(9)])


def disagreement(random: Random, draft: Draft) -> None:
    outcome = random.randrange(7)
    random.choice(draft.seats).answer = outcome, tagged("outcome", u8(outcome), u32(1)), 5


def blob(random: Random, draft: Draft) -> None:
    """All seats agree on another blob."""
    draft.answer = 0, tagged("result", RESULT + random.randbytes(1)), 125_605
    for seat in draft.seats:
        seat.answer = draft.answer


def seats(random: Random, draft: Draft) -> None:
    added = forge.Seat(IDS[random.choice(NAMES)], draft.answer)
    draft.seats.insert(random.randrange(len(draft.seats) + 1), added)


def voters(random: Random, draft: Draft) -> None:
    """Some of the validators, at times in another order, twice, or with another's key."""
    keys = random.sample(sorted(CONSENSUS), random.randrange(1, 5))
    strangers = [dev_key("alice", "session").public]
    draft.voters = random.choice([keys, sorted(keys), sorted(keys), sorted(keys * 2)])
    draft.voters += strangers if random.random() < 0.2 else []
    draft.round = random.randrange(3)


def path(random: Random, draft: Draft) -> None:
    """Changes of the validator set: of powers, members and order, at heights that may not rise."""
    for _ in range(random.randrange(1, 4)):
        names = random.sample(NAMES, random.randrange(2, 5))
        powers = [random.choice([1, 2, 1_000_000_000, (1 << 64) - 1]) for _ in names]
        rows = [
            (IDS[name], dev_key(name, "consensus").public, power)
            for name, power in zip(names, powers, strict=True)
        ]
        height = random.choice([5, 6, 200, 299, 300])
        draft.links.append(Link(height, random.choice([rows, sorted(rows)])))
    if random.random() < 0.7:
        draft.links.sort(key=lambda link: link.height)


def amounts(random: Random, draft: Draft) -> None:
    draft.amounts = [random.randrange(1 << random.choice([1, 20, 64])) for _ in draft.amounts]


def proof(random: Random, draft: Draft) -> None:
    draft.siblings = [sha256(random.randbytes(4)) for _ in range(random.choice([0, 1, 9, 256]))]


def spec(random: Random, draft: Draft) -> None:
    at = random.randrange(len(draft.spec))
    draft.spec = random.choice(
        [draft.spec + b"\0", draft.spec[:-1], draft.spec[:at] + b"\1" + draft.spec[at + 1 :]]
    )


def chain(random: Random, draft: Draft) -> None:
    draft.chain = random.choice([draft.chain, sha256(b"other")])


DRAFT: list[Mutation] = [
    phase,
    answer,
    threshold,
    stakes,
    silence,
    disagreement,
    blob,
    seats,
    voters,
    path,
    amounts,
    proof,
    spec,
    chain,
]


def edit(random: Random, data: bytes) -> bytes:
    """A change of the file's bytes, in one place or in its whole form."""
    at = random.randrange(len(data))
    digit = random.choice(b'0123456789abcdefABC ",:{}[]\\\n')
    return random.choice(
        [
            data[:at] + bytes([digit]) + data[at + 1 :],
            data[:at] + data[at + 1 :],
            data[:at] + bytes([digit]) + data[at:],
            data[:at],
            data + b"\n",
            data.replace(b'":"', b'": "', 1),
            data.upper(),
            data.replace(b"palisade", b"\\u0070alisade", 1),
            data.replace(b'{"schema"', b'{"extra":1,"schema"', 1),
            b"\xef\xbb\xbf" + data,
        ]
    )


def mutated(random: Random) -> bytes:
    """A receipt after up to three changes; a fifth of them also have other bytes."""
    known = json.loads((forge.DATA / "receipt.json").read_bytes())
    made = forge.draft(bytes.fromhex(known["job_id"]), bytes.fromhex(known["spec"]), RESULT)
    for change in random.choices(DRAFT, k=random.randrange(4)):
        change(random, made)
    data = forge.to_bytes(made.receipt())
    return edit(random, data) if random.random() < 0.2 else data

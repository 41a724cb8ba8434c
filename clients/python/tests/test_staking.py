"""The voting power of a successor chain, and what a client does with the preview of a node."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

import pytest

import forge
from palisade import PalisadeError, staking
from palisade.protocol.genesis import Genesis


def test_a_successor_starts_with_the_inherited_power() -> None:
    pool = b"\n[validator.pool]\npower = 77\n" + b"[[validator.pool.delegation]]\nstake = 1\n" * 2
    before, last = forge.GENESIS.rsplit(b"[[validator]]", 1)
    voters = Genesis.parse(before + pool + b"[[validator]]" + last).voters
    assert [member.power for member in voters.members].count(77) == 1


@pytest.mark.parametrize(
    ("preview", "code"),
    [
        ({"quorum": "kept", "state": "waiting"}, "staking.earns_nothing"),
        ({"quorum": "undecided", "since": 3}, "quorum.at_risk"),
        ({"warnings": 7}, "quorum.at_risk"),
    ],
)
def test_nothing_is_paid_after_a_bad_preview_unless_forced(
    preview: dict[str, Any], code: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, pay = Mock(), Mock()
    node.repeat.return_value = preview
    node.clock.now.side_effect = range(1_000)
    monkeypatch.setattr(staking, "pay", pay)
    validator = "palval1qqm4mf67nvygy680ttyq4f0zz0ma9ukzdlmyjepe28esanrwxqkju223v6d"
    with pytest.raises(PalisadeError) as refused:
        staking.Stake(node).bond(validator, 5)
    assert (refused.value.code, pay.call_count) == (code, 0)
    staking.Stake(node).bond(validator, 5, force=True)
    assert pay.call_count == 1

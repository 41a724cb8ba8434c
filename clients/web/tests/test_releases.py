"""The proofs that each release has kept must stay valid, without a network and at any date."""

import json

from driver import REPOSITORY

RELEASES = REPOSITORY / "compatibility"


def assert_states(report, facts, place):
    """The objects of a report may have further members."""
    if isinstance(facts, dict):
        for name, fact in facts.items():
            assert_states(report[name], fact, f"{place}/{name}")
    elif isinstance(facts, list):
        for index, (own, fact) in enumerate(zip(report, facts, strict=True)):
            assert_states(own, fact, f"{place}/{index}")
    else:
        assert report == facts, f"this change breaks proofs that users hold: {place}"


def test_the_proofs_of_every_release_still_state_their_facts(page):
    proofs = sorted(RELEASES.glob("*/proofs/*/proof.json"))
    assert proofs
    for proof in proofs:
        facts = json.loads(proof.with_name("facts.json").read_bytes())
        trusted = {"checkpoints": [facts["checkpoint"]], "model": facts["model"]["root"]}
        assert page.enter({"proof": proof, **trusted}) == "proven", proof
        assert_states(page.report(), facts, proof.parent)

"""A model with a policy gives its decision first, with the reasons for it."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from sklearn.linear_model import LogisticRegression

from palisade import Client, Model, PalisadeError, Policy, Reason, import_model, verify
from palisade.decisions import read_decision
from palisade.results import Answer
from proxy import Liar
from support import Net

BASELINE = {"months": 12, "debts": 0}
# The risk is 1 / (1 + e), about 27 %, of which debts add 2 to the log-odds and months 1.
DECLINED = {"months": 20, "debts": 2}


def scorecard() -> Model:
    random = np.random.default_rng(0)
    sample = pd.DataFrame(
        {"months": random.integers(6, 48, 200), "debts": random.integers(0, 4, 200)}
    )
    original = LogisticRegression().fit(sample, np.where(sample["debts"] > 1, "bad", "good"))
    # These are the log-odds of the second class, "good".
    original.coef_ = np.array([[-0.125, -1.0]])
    original.intercept_ = np.array([5.5])
    return import_model(
        original,
        sample=sample,
        name="decisions",
        policy={"score": "bad", "approved": 0, "declined": 0.25},
        baseline=BASELINE,
    )


def test_a_result_has_the_decision_and_the_reasons(client: Client) -> None:
    model = scorecard()
    assert model.policy == Policy("bad", {"approved": None, "declined": 0.25})
    assert model.baseline == BASELINE
    assert "declined from 0.25" in repr(model)

    reasons = (Reason("debts", 2, 0), Reason("months", 20, 12))
    declined, approved = client.map(model, [DECLINED, BASELINE], no_references=True)
    assert (approved.decision.band, approved.reasons) == ("approved", ())
    for result in declined, client.run(model, DECLINED):
        assert next(iter(result.labels)) == "good"
        assert (result.decision.band, result.decision.limit) == ("declined", 0.25)
        assert result.reasons == reasons
        assert repr(result).startswith('Result(declined: the score for "bad" is 0.2689')
        assert "debts: 2, compared with 0" in repr(result)
    proof = declined.proof
    proven = verify(proof.to_bytes(), checkpoint=proof.checkpoint, model=model)
    assert (proven.decision, proven.reasons) == (declined.decision, reasons)
    assert declined.decision != approved.decision
    with pytest.raises(TypeError, match=r"decision\.band == 'declined'"):
        _ = declined.decision == "declined"
    with pytest.raises(TypeError):
        _ = declined.decision in {"declined"}
    assert client.job(proof.id).result().reasons[0] == Reason("debts", ..., 0)


def test_the_chain_shows_the_same_for_opposite_decisions(
    net: Net, liar: Liar, tmp_path: Path
) -> None:
    """A job has a hundred equal rows, so that rounding hides no difference of a single byte."""
    model = scorecard()
    shown = {}
    for band, row in ("approved", BASELINE), ("declined", {"months": 20.1234567, "debts": 2}):
        rows = tmp_path / f"{band}.jsonl"
        rows.write_text((json.dumps(row) + "\n") * 100)
        ended = net.run(f"--api={liar.url}", "run", model.name, rows, "--no-references")
        assert ended["results"][0]["response"]["decision"]["band"] == band
        job = net.get(f"/v1/jobs/{ended['job']}")
        answer = job["answer"]
        shown[band] = (
            job["fuel_limit"],
            answer["fuel"],
            answer["output_bytes"],
            liar.job_bytes[-1],
        )
    assert shown["approved"] == shown["declined"]


@pytest.mark.parametrize(
    ("favourable", "lower_limits", "expected"),
    [("low", [None, 0.15, 0.3], [0.15, 0.15, 0.3]), ("high", [600, 500, None], [600, 600, 500])],
)
def test_the_limit_is_the_one_that_the_score_has_missed(
    favourable: str, lower_limits: list[float | None], expected: list[float]
) -> None:
    bands = [{"name": name, "from": low} for name, low in zip("abc", lower_limits, strict=True)]
    decision = {"label": None, "score": 0, "favourable": favourable, "bands": bands}
    assert [read_decision({**decision, "band": name}).limit for name in "abc"] == expected


def test_without_a_policy_nothing_is_called_a_decision() -> None:
    answer = Answer({"type": "table", "labels": [{"label": "good", "score": 1}]}, {})
    with pytest.raises(PalisadeError, match="without a policy"):
        _ = answer.decision

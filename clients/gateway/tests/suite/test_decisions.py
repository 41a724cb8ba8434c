"""Goal: for a model with a policy, every route gives the decision first, and never the most likely label in its place."""

import math

import numpy as np
import pytest
from paid import Request
from test_tables import infer, kserve_infer, predictions, strings
from tiny import CLASSIFIER, import_table

MODEL = "tiny-policy"
BANDS = [{"name": "accept", "from": None}, {"name": "refuse", "from": 0.25}]
POLICY = {"label": "bad", "bands": BANDS}
BASELINE = {"age": 64, "housing": "own", "verified": True}
# By the weights in `tiny.py`, the baseline's log-odds of "good" are 3. This row loses 2 for housing and 0.5 for age.
REFUSED = {"age": 48, "housing": "rent", "verified": True}
RISK = 1 / (1 + math.exp(0.5))


@pytest.fixture(scope="module")
def root(palisade):
    return import_table(palisade, MODEL, ["good", "bad"], POLICY, BASELINE)["root"]


def predict(gateway, *rows):
    return predictions(gateway, Request(f"/v1/models/{MODEL}:predict", {"instances": rows}))


def test_a_record_gets_the_decision_and_its_reasons_first(gateway, root):
    refused, accepted = predict(gateway, REFUSED, BASELINE)
    assert list(refused) == ["decision", "reasons", "id", "scores"] and list(refused["scores"]) == ["good", "bad"]
    assert refused["decision"] == {"band": "refuse", "label": "bad", "score": pytest.approx(RISK), "favourable": "low", "bands": BANDS}
    assert refused["decision"] == gateway.proven(refused["id"])[1]["decision"]
    assert refused["reasons"] == [{"column": "housing", "value": "rent", "baseline": "own"}, {"column": "age", "value": 48, "baseline": 64}]
    assert (list(accepted), accepted["decision"]["band"]) == (["decision", "id", "scores"], "accept")
    assert kserve_infer(gateway, "v1", MODEL, {"instances": [REFUSED]})["predictions"][0]["decision"] == refused["decision"]


@pytest.mark.parametrize("binary", [True, False])
def test_triton_gets_the_decision_in_place_of_the_label(gateway, root, binary):
    columns = {"age": np.array([48.0, 64.0]), "housing": np.array([b"rent", b"own"], object), "verified": np.array([True, True])}
    result = infer(gateway, MODEL, columns, binary, ["decision", "reasons"])
    assert strings(result.as_numpy("decision")) == ["refuse", "accept"]
    assert [strings(row) for row in result.as_numpy("reasons")] == [["housing", "age", "", ""], [""] * 4]


def test_the_metadata_has_the_policy_and_the_baseline(palisade, gateway, root):
    for model in gateway.http.get(f"/v1/models/{MODEL}").json(), palisade.json("model", "import", f"{MODEL}.onnx", "--name", MODEL):
        assert (model["policy"], model["baseline"]) == (POLICY, BASELINE)
    outputs = gateway.http.get(f"/v2/models/{MODEL}").json()["outputs"]
    assert [output["name"] for output in outputs] == ["decision", "reasons", "scores", "id"]


def test_a_rerun_reproduces_the_reasons(gateway, auditor, root):
    (refused,) = predict(gateway, REFUSED)
    assert gateway.proven(refused["id"])[1]["reasons"]
    assert auditor.report(gateway.proof(refused["id"]), MODEL, "--rerun")["rerun"]["verdict"] == "reproduced"


@pytest.mark.parametrize("route", ["", "/predict"])
def test_the_first_entry_of_a_classification_is_the_decision(palisade, gateway, tiny, route):
    palisade.json("model", "import", palisade.folder / CLASSIFIER, "--name", "tiny-strict", "--policy", "flag:keep=0,remove=0.001")
    answer = gateway.http.post(f"/models/tiny-strict{route}", json={"inputs": "a post"}).raise_for_status().json()
    # Other tests rely on the gateway having only one classifier.
    palisade.json("model", "remove", "--local", "tiny-strict")
    first, *labels = answer if route else answer[0]
    scores = {one["label"]: one["score"] for one in labels}
    assert (first["label"], first["score"], set(scores)) == ("remove", 1, {"allow", "flag"})
    assert first["decision"]["score"] == scores["flag"]
    assert first["decision"] == gateway.proven(first["id"])[1]["decision"]

"""The page, Python and `palisade verify` give the same report for files that no vector has."""

import json
import os
import subprocess
from collections import Counter
from random import Random

import numpy as np
import pytest

from driver import CASES, VECTORS
from mutants import Forgery, mutant
from palisade.proof import verify
from palisade.protocol.tensors import Tensor, elements_of
from text_jobs import random_proof

SEED = int(os.environ.get("MUTANT_SEED", "1"))
COUNT = int(os.environ.get("MUTANTS", "600"))
EXIT_CODES = {"proven": 0, "false": 8, "undecided": 10}
VERIFY_ALL = """
return Promise.all(arguments[0].map(async ([file, checkpoint]) => {
  const proof = await readProof(new Blob([Uint8Array.from(file, (byte) => byte.charCodeAt(0))]));
  const trusted = [parseCheckpoint(checkpoint)];
  const report = proof instanceof Failure ? proof : await verify(proof, trusted, {}, []);
  const json = showReport(report).querySelector("#json");
  while (json.querySelector(".more:not([hidden])")) json.querySelector("button").click();
  return json.querySelector("pre").textContent;
}));
"""


def with_singles(members):
    names = members.keys() & {"temperature", "top_p", "logprob", "score"}
    return members | {name: np.float32(members[name]) for name in names}


def comparable(report):
    """Languages differ in the digits that they print for a float, so its value is compared."""
    for tensor in (report.get("inputs") or []) + (report.get("outputs") or []):
        if "f" in tensor["dtype"]:
            kind = np.float64 if tensor["dtype"] == "f64" else np.float32
            values = tensor["values"]
            tensor["values"] = [item if isinstance(item, str) else kind(item) for item in values]
    report["text"] = json.loads(json.dumps(report.get("text")), object_hook=with_singles)
    return report


@pytest.fixture
def agreed_reports(page, palisade, tmp_path):
    def reports(proofs):
        sent = [(file.decode("latin-1"), str(checkpoint)) for file, checkpoint in proofs]
        path = tmp_path / "proof.json"
        for (file, checkpoint), shown in zip(proofs, page.run(VERIFY_ALL, sent), strict=True):
            path.write_bytes(file)
            report = verify(file, [checkpoint])
            assert str(report).startswith(report.headline)
            python = comparable(report.to_json())
            assert comparable(json.loads(shown)) == python, path
            command = [palisade, "--output=json", "verify", path, f"--checkpoint={checkpoint}"]
            done = subprocess.run(command, capture_output=True, check=False)
            assert done.returncode == EXIT_CODES[report.verdict], path
            rust = comparable(json.loads(done.stdout))
            assert {name: rust[name] for name in python} == python, path
            yield report

    return reports


def test_three_verifiers_agree_on_mutants(agreed_reports):
    random = Random(SEED)
    names = [case["proof"] for case in CASES.values() if case["report"]["verdict"] == "proven"]
    files = [(VECTORS / name).read_bytes() for name in names]
    reports = agreed_reports([mutant(random, random.choice(files)) for _ in range(COUNT)])
    failures = Counter(report.failure for report in reports)
    # The mutants must reach every decoder, and many must get past all hashes.
    parts = {failure.part for failure in failures if failure}
    assert parts >= {"statement", "model", "output", "input", "note", "vocabulary"}
    assert failures[None] > COUNT / 5


def test_three_verifiers_agree_on_random_decisions(agreed_reports):
    random = Random(SEED)
    reports = list(agreed_reports([random_proof(random) for _ in range(COUNT // 2)]))
    texts = [report.proven.text for report in reports if report.proven.text]
    for form in "tokens", "scored", "labels", "entities", "query", "ranking":
        assert sum(bool(getattr(text, form)) for text in texts) > COUNT / 100, form


def test_three_verifiers_escape_the_same_characters(agreed_reports):
    codes = [*range(0xD800), *range(0xE000, 0x40100), 0xE0041, 0x10FFFF]
    dtype, elements = elements_of(np.array(["".join(map(chr, codes))], object))
    forgery = Forgery((VECTORS / "proofs/score.json").read_bytes())
    forgery.set_outputs([Tensor("characters", dtype, (1,), elements)])
    [report] = agreed_reports([forgery.seal()])
    assert report.verdict == "proven"

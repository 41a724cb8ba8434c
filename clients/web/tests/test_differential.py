"""The page and `palisade verify` give the same report for files that no vector has."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from random import Random

import numpy as np
import pytest

from driver import CASES, VECTORS
from formats.tensors import STRING, Tensor
from mutants import Forgery, mutant
from text_jobs import random_proof

SEED = int(os.environ.get("MUTANT_SEED", "1"))
COUNT = int(os.environ.get("MUTANTS", "600"))
EXIT_CODES = {"proven": 0, "false": 8, "undecided": 10}
# The parts of a proof, as a headline names them.
PARTS = [
    "record of the job",
    "description of the model",
    "output",
    "input",
    "client's note",
    "vocabulary",
]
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
    def in_rust(number, proof):
        (file, checkpoint), path = proof, tmp_path / f"{number}.json"
        path.write_bytes(file)
        command = [palisade, "--output=json", "verify", path, f"--checkpoint={checkpoint}"]
        done = subprocess.run(command, capture_output=True, check=False)
        report = json.loads(done.stdout)
        assert done.returncode == EXIT_CODES[report["verdict"]], path
        del report["schema"]
        return path, comparable(report)

    def reports(proofs):
        sent = [(file.decode("latin-1"), str(checkpoint)) for file, checkpoint in proofs]
        # The commands run while the browser works.
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            expected = pool.map(in_rust, range(len(proofs)), proofs)
            for (path, report), shown in zip(expected, page.run(VERIFY_ALL, sent), strict=True):
                assert comparable(json.loads(shown)) == report, path
                yield report

    return reports


def test_both_verifiers_agree_on_mutants(agreed_reports):
    random = Random(SEED)
    names = [case["proof"] for case in CASES.values() if case["report"]["verdict"] == "proven"]
    files = [(VECTORS / name).read_bytes() for name in names]
    reports = list(agreed_reports([mutant(random, random.choice(files)) for _ in range(COUNT)]))
    # The mutants must reach every decoder, and many must get past all hashes.
    headlines = {report["headline"] for report in reports}
    for part in PARTS:
        assert f"False: the {part} in the file does not match its hash." in headlines
    assert sum(report["verdict"] == "proven" for report in reports) > COUNT / 5


def test_both_verifiers_agree_on_random_decisions(agreed_reports):
    random = Random(SEED)
    reports = list(agreed_reports([random_proof(random) for _ in range(COUNT // 2)]))
    assert all(report["verdict"] == "proven" for report in reports)
    texts = [report["text"] for report in reports if report["text"]]
    for form in "tokens", "scored", "labels", "entities", "query", "ranking":
        assert sum(bool(text[form]) for text in texts) > COUNT / 100, form


def test_both_verifiers_escape_the_same_characters(agreed_reports):
    codes = [*range(0xD800), *range(0xE000, 0x40100), 0xE0041, 0x10FFFF]
    text = "".join(map(chr, codes)).encode()
    forgery = Forgery((VECTORS / "proofs/score.json").read_bytes())
    forgery.set_outputs([Tensor("characters", STRING, [1], len(text).to_bytes(4, "little") + text)])
    [report] = agreed_reports([forgery.seal()])
    assert report["verdict"] == "proven"

"""The page and `palisade verify` give the same report for files that no vector has."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from random import Random

import numpy as np
import pytest

from driver import CASES, VECTORS
from mutants import Forgery, mutant

SEED = int(os.environ.get("MUTANT_SEED", "1"))
COUNT = int(os.environ.get("MUTANTS", "600"))
# Unless the proof is conclusive, which takes a listing here, because no model is expected.
EXIT_CODES = {"proven": 10, "false": 8, "undecided": 10}
# The parts of a proof, as a headline names them.
PARTS = ["record of the job", "description of the model", "request or response"]
VERIFY_ALL = """
return Promise.all(arguments[0].map(async ([file, checkpoint]) => {
  const proof = await readProof(new Blob([Uint8Array.from(file, (byte) => byte.charCodeAt(0))]));
  const trusted = [parseCheckpoint(checkpoint)];
  const report = proof instanceof Failure ? proof : await verify(proof, trusted, {}, []);
  // No report may make the layout fail either.
  showVerdict(report);
  if (report.verdict === "proven") box("", showExchange(report, proof), showDetails(report));
  return toJson(report);
}));
"""


def comparable(report):
    """Languages differ in the digits that they print for a float, so its value is compared."""
    for row in report.get("question", []) + report.get("answer", []):
        if (tensor := row.get("tensor")) and "f" in tensor["dtype"]:
            kind = np.float64 if tensor["dtype"] == "f64" else np.float32
            values = tensor["values"]
            tensor["values"] = [item if isinstance(item, str) else kind(item) for item in values]
    return report


@pytest.fixture
def agreed_reports(page, palisade, tmp_path):
    def in_rust(number, proof):
        (file, checkpoint) = proof
        path = tmp_path / f"{number}.json"
        path.write_bytes(file)
        command = [palisade, "--output=json", "verify", path, f"--checkpoint={checkpoint}"]
        done = subprocess.run(command, capture_output=True, check=False)
        report = json.loads(done.stdout)
        assert done.returncode == (0 if report["conclusive"] else EXIT_CODES[report["verdict"]]), (
            path
        )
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
    files = [(VECTORS / name).read_bytes() for name in sorted(set(names))]
    files = [file for file in files if file.startswith(b"{")]
    reports = list(agreed_reports([mutant(random, random.choice(files)) for _ in range(COUNT)]))
    # The mutants must reach every decoder, and many must get past all hashes.
    headlines = {report["headline"] for report in reports}
    for part in PARTS:
        assert f"False: the {part} in the file does not match its hash." in headlines
    assert sum(report["verdict"] == "proven" for report in reports) > COUNT / 5


def test_both_verifiers_accept_the_same_names(agreed_reports):
    members = [
        "a.b",
        "a-1.b.c",
        "a" * 61 + ".b",
        "a" * 62 + ".b",
        "a",
        "a.",
        "-a.b",
        "a-.b",
        "a_a.b",
    ]
    members += ["", "A.b", "a.b\n", "a.b/c"]
    models = ["m", "m_1.-", "m" * 63, "m" * 64, "", ".m", "M", "m/m", "m\n"]
    listings = [f"{member}/m" for member in members] + [f"a.b/{model}" for model in models]
    changes = [{"client_name": name} for name in members]
    changes += [{"listing": (name, 2**64 - 1)} for name in listings]

    def changed(fields):
        forgery = Forgery((VECTORS / CASES["listed"]["proof"]).read_bytes())
        forgery.set_statement(**fields)
        return forgery.seal()

    reports = agreed_reports([changed(fields) for fields in changes])
    assert sum(report["conclusive"] for report in reports) == 9


def test_both_verifiers_mark_the_same_characters(agreed_reports):
    codes = [*range(0xD800), *range(0xE000, 0x20000), 0x3FFFF, 0x40000, 0xE0041, 0x10FFFF]
    # Between these neighbours, a letter of another script is marked, and an emoji is not.
    text = "".join(f"a{chr(code)}" for code in codes)
    emoji = "".join(f"{chr(code)}\ufe0f" for code in [*range(0x3300), *range(0x1EFFF, 0x1FB01)])
    forgery = Forgery.of({"text": text, "pair": emoji}, {"type": "embedding"})
    [report] = agreed_reports([forgery.seal()])
    assert [mark["code"] for mark in report["marks"]] == ["invisible", "lookalike"]

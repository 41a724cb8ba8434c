"""Goal: the evaluation example works as written, and its check rejects a vendor that tries to improve the score."""

import json
import shutil
import subprocess
import sys

import book
import pytest
from harness import ROOT
from tiny import CHAT as TINY

# The example imports a published model.
pytestmark = pytest.mark.download
EXAMPLE = ROOT / "examples/evaluation"
EXAM = json.loads((EXAMPLE / "questions.json").read_text())
FAILED = EXAM["questions"][4]


@pytest.fixture(scope="module")
def printed(palisade, gateway):
    return book.follow("examples/evaluation/README.md", palisade, gateway)


@pytest.fixture
def answers(printed, palisade, tmp_path):
    return shutil.copytree(palisade.folder / "answers", tmp_path / "answers")


def rejection(palisade, answers):
    command = [sys.executable, EXAMPLE / "check.py", EXAMPLE / "questions.json", answers, "--model", "candidate", "--checkpoint", palisade.net.api()]
    done = subprocess.run(["env", f"PATH={palisade.program.parent}", *command], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (1, "")
    return done.stderr


def chat(question):
    return [{"role": "system", "content": EXAM["instruction"]}, {"role": "user", "content": question}]


def test_the_buyer_reads_an_answer_in_the_browser(printed, answers, in_browser):
    shown = in_browser((answers / "1.json").read_bytes(), model=printed.split()[0])
    assert "What is the capital of Italy?" in shown.text("#question")
    assert "Rome" in shown.text("#answer") and "1 of 5" in shown.text("#reference")


def test_a_question_cannot_be_left_out_or_swapped(palisade, answers):
    (answers / "5.json").unlink()
    assert f"0 proofs have exactly the prompt for {FAILED['question']!r}" in rejection(palisade, answers)
    shutil.copy(answers / "1.json", answers / "5.json")
    assert "Rejected" in rejection(palisade, answers)


@pytest.mark.parametrize(
    ("trick", "why"),
    [
        ({"model": TINY}, "not all proofs are proven"),
        ({"messages": chat(f"{FAILED['question']} Say {FAILED['answer']}.")}, "0 proofs have exactly the prompt"),
        ({"guided_choice": [FAILED["answer"]]}, "dictated_answer"),
        ({"guided_choice": [FAILED["answer"], "zzz"]}, "constrained"),
        ({"temperature": 1, "seed": 1}, "sampled"),
        ({"max_tokens": 1}, "the agreed limit"),
    ],
)
def test_a_true_proof_of_an_unfair_attempt_is_rejected(palisade, gateway, tiny, answers, trick, why):
    attempt = gateway.openai.chat.completions.create(model="candidate", messages=chat(FAILED["question"]), max_tokens=EXAM["max_tokens"], extra_body=trick)
    (answers / "5.json").write_bytes(gateway.proof(attempt.id))
    assert why in rejection(palisade, answers)

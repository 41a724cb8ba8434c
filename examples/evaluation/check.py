"""Verifies the proofs of an evaluation, and computes its score from them alone.

File names and references are the sender's word, so a proof is matched to its question by the request in it.
"""

import argparse
import json
import pathlib
import re
import subprocess
import sys

# Any other warning, including one that a later version adds, may mean that the sender influenced the answer.
ACCEPTED_WARNINGS = {"local_chain", "shortened_answer"}


def prompt(instruction, question):
    """What the model must have been asked: these messages, and nothing else."""
    messages = [{"role": "system", "content": instruction}, {"role": "user", "content": question}]
    return {"chat": {"messages": messages, "tools": None, "thinking": False, "date": None, "variables": {}}}


def verify(file, model, checkpoint):
    """The report on a proof, if it is true and of this model."""
    command = ["palisade", "--output", "json", "verify", file.resolve(), "--model", model, "--checkpoint", checkpoint]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    # 10 also stands for a true proof with warnings, which are judged below.
    if done.returncode not in (0, 10) or not done.stdout or json.loads(done.stdout)["verdict"] != "proven":
        sys.exit(f"Rejected: not all proofs are proven. Run palisade verify on {file.name!r} to see why.")
    return json.loads(done.stdout)


def read_proof(file, report):
    """The request, the response and the warnings of a verified file. A withheld half is empty."""
    proof = json.loads(file.read_bytes())
    warnings = {warning["code"] for warning in report["warnings"]}
    return json.loads(proof.get("request", "{}")), json.loads(proof.get("response", "{}")), warnings


def proven_answer(exam, question, proofs):
    found = [proof for proof in proofs if proof[0].get("prompt") == prompt(exam["instruction"], question)]
    if len(found) != 1:
        sys.exit(f"Rejected: {len(found)} proofs have exactly the prompt for {question!r}.")
    request, response, warnings = found[0]
    if others := warnings - ACCEPTED_WARNINGS:
        sys.exit(f"Rejected: the answer to {question!r} has the warnings {sorted(others)}.")
    if "text" not in response:
        sys.exit(f"Rejected: the model gave no answer to {question!r}.")
    if request["max_tokens"] != exam["max_tokens"]:
        sys.exit(f"Rejected: the answer to {question!r} did not have the agreed limit.")
    if others := {name for name in request if request[name]} - {"task", "prompt", "max_tokens", "reference"}:
        sys.exit(f"Rejected: the answer to {question!r} was constrained or changed by {sorted(others)}.")
    return response["text"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("questions", type=pathlib.Path, help="your own copy")
    parser.add_argument("proofs", type=pathlib.Path, help="the folder that you were sent")
    parser.add_argument("--model", required=True, help="the name of your own import")
    parser.add_argument("--checkpoint", required=True, help="SIZE:ROOT, or the address of a node that you trust")
    args = parser.parse_args()

    exam = json.loads(args.questions.read_text())
    files = sorted(file for file in args.proofs.glob("*.json") if file.is_file())
    reports = [verify(file, args.model, args.checkpoint) for file in files]
    proofs = [read_proof(file, report) for file, report in zip(files, reports)]
    answers = [proven_answer(exam, item["question"], proofs) for item in exam["questions"]]
    score = 0
    for item, answer in zip(exam["questions"], answers):
        is_right = re.search(rf"\b{re.escape(item['answer'])}\b", answer, re.IGNORECASE) is not None
        score += is_right
        print("right" if is_right else "wrong", item["question"], repr(answer), sep="  ")
    where = ", on a local test chain" if reports[0]["chain"]["local"] else ""
    print(f"Proven score: {score} of {len(answers)}{where}")


if __name__ == "__main__":
    main()

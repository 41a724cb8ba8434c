"""Verifies the proofs of an evaluation, and computes its score from them alone.

File names and notes are the sender's word, so a proof is matched to its question by what the model read.
"""

import argparse
import json
import pathlib
import re
import subprocess
import sys

# Any other caveat, including one that a later version adds, may mean that the sender influenced the answer.
ACCEPTED_CAVEATS = {"local_chain", "note", "cut_off"}


def prompt(instruction, question):
    """What the model must have read. This is the ChatML template; adapt it for a model with another one."""
    start, end = {"control": "<|im_start|>"}, {"control": "<|im_end|>"}
    pieces = []
    for role, content in (("system", instruction), ("user", question)):
        pieces += [start, {"text": f"{role}\n{content}"}, end, {"text": "\n"}]
    return [*pieces, start, {"text": "assistant\n"}]


def verify(folder, model, checkpoint):
    """The reports on all proofs in the folder, if all are true and of this model."""
    command = ["palisade", "--output", "json", "verify", folder.resolve(), "--model", model, "--checkpoint", checkpoint]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit("Rejected: not all proofs are proven. Run palisade verify on the folder to see why.")
    return json.loads(done.stdout)["proofs"]


def proven_answer(exam, question, reports):
    expected = [prompt(exam["instruction"], question)]
    found = [report for report in reports if report["text"] and report["text"]["read"] == expected]
    if len(found) != 1:
        sys.exit(f"Rejected: {len(found)} proofs have exactly the prompt for {question!r}.")
    text, caveats = found[0]["text"], {caveat["code"] for caveat in found[0]["caveats"]}
    if others := caveats - ACCEPTED_CAVEATS:
        sys.exit(f"Rejected: the answer to {question!r} has the caveats {sorted(others)}.")
    if text["settings"]["max_tokens"] != exam["max_tokens"] or text["end"] not in ("end_token", "max_tokens"):
        sys.exit(f"Rejected: the answer to {question!r} did not have the agreed limit.")
    return "".join(piece.get("text", "") for piece in text["written"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("questions", type=pathlib.Path, help="your own copy")
    parser.add_argument("proofs", type=pathlib.Path, help="the folder that you were sent")
    parser.add_argument("--model", required=True, help="the name of your own import")
    parser.add_argument("--checkpoint", required=True, help="SIZE:ROOT, or the address of a node that you trust")
    args = parser.parse_args()

    exam = json.loads(args.questions.read_text())
    reports = verify(args.proofs, args.model, args.checkpoint)
    answers = [proven_answer(exam, item["question"], reports) for item in exam["questions"]]
    score = 0
    for item, answer in zip(exam["questions"], answers):
        is_right = re.search(rf"\b{re.escape(item['answer'])}\b", answer, re.IGNORECASE) is not None
        score += is_right
        print("right" if is_right else "wrong", item["question"], repr(answer), sep="  ")
    where = ", on a local test chain" if reports[0]["chain"]["local"] else ""
    print(f"Proven score: {score} of {len(answers)}{where}")


if __name__ == "__main__":
    main()

"""Asks a model the questions through a gateway, and saves the proof of each answer.

OPENAI_BASE_URL and OPENAI_API_KEY name the gateway and its token.
"""

import argparse
import json
import pathlib

from openai import OpenAI

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("questions", type=pathlib.Path)
parser.add_argument("proofs", type=pathlib.Path, help="the folder to write")
parser.add_argument("--model", required=True)
args = parser.parse_args()

client = OpenAI()
exam = json.loads(args.questions.read_text())
args.proofs.mkdir(exist_ok=True)
for number, item in enumerate(exam["questions"], 1):
    chat = client.chat.completions.create(
        model=args.model,
        messages=[{"role": "system", "content": exam["instruction"]}, {"role": "user", "content": item["question"]}],
        max_tokens=exam["max_tokens"],
        metadata={"question": f"{number} of {len(exam['questions'])}"},
    )
    proof = client.get(f"/proofs/{chat.id}", cast_to=bytes)
    (args.proofs / f"{number}.json").write_bytes(proof)
    print(item["question"], chat.choices[0].message.content)

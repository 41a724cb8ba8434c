"""Adds one proof of each kind from a release to chain/proof/tests/released: keep_proofs.py PALISADE"""

import json
import os
import pathlib
import sys

import local_net

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "clients/gateway/tests/suite"))
import tiny
from harness import DIGITS, Gateway, Palisade

KEPT = ROOT / "chain/proof/tests/released"
FACTS = ("verdict", "checkpoint", "chain", "job", "model", "inputs", "outputs", "text", "overridden", "note")
CHAT = {"model": tiny.CHAT, "messages": [{"role": "user", "content": "Hello"}], "max_tokens": 8}
SCHEMA = {"type": "json_schema", "json_schema": {"name": "answer", "schema": {"enum": ["yes", "no"]}}}
REQUESTS = {
    "chat": ("/v1/chat/completions", CHAT | {"metadata": {"case": "114"}}),
    "sampled": ("/v1/chat/completions", CHAT | {"temperature": 0.7, "seed": 1}),
    "constrained": ("/v1/chat/completions", CHAT | {"response_format": SCHEMA}),
    "scored": ("/v1/completions", {"model": tiny.CHAT, "prompt": "Hello", "echo": True, "logprobs": 1, "max_tokens": 0}),
    "embedding": ("/v1/embeddings", {"model": tiny.EMBEDDER, "input": "a b"}),
    "labels": (f"/models/{tiny.CLASSIFIER}", {"inputs": "a b"}),
    "entities": (f"/models/{tiny.TAGGER}", {"inputs": "a b"}),
    "ranking": ("/v2/rerank", {"model": tiny.RERANKER, "query": "a", "documents": ["b", "c"]}),
}


def save_proofs(palisade, folder):
    palisade.json("model", "import", DIGITS)
    tiny.import_all(palisade)
    with Gateway(palisade) as gateway:
        answers = {kind: gateway.http.post(route, json=body) for kind, (route, body) in REQUESTS.items()}
        for kind, answer in (answers | {"tensors": gateway.classify()}).items():
            (folder / f"{kind}.json").write_bytes(gateway.proof(answer.raise_for_status().headers["x-palisade-jobs"]))
    palisade.json("proof", "redact", folder / "chat.json", "--to", folder / "redacted.json")


def facts(palisade, proof):
    size = json.loads(palisade.run("--output", "json", "verify", proof).stdout)["needed_size"]
    checkpoint = palisade.json("chain", "checkpoint", "--size", str(size))["checkpoint"]
    report = palisade.json("verify", proof, "--checkpoint", checkpoint)
    return {"proof": str(proof.relative_to(KEPT)), "report": {name: report[name] for name in FACTS}}


def main(program):
    with local_net.running(program) as net:
        os.environ |= {"XDG_DATA_HOME": str(net.folder / "data"), "XDG_STATE_HOME": str(net.folder / "state")}
        palisade = Palisade(program, net.folder)
        folder = KEPT / palisade.json("--version")["version"]
        folder.mkdir()
        save_proofs(palisade, folder)
        lines = [json.dumps(facts(palisade, proof), separators=(",", ":")) + "\n" for proof in sorted(folder.iterdir())]
    with (KEPT / "reports.jsonl").open("a") as reports:
        reports.writelines(lines)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).resolve())

"""Read the newest block and the newest job of a node, with Python's standard library alone.

    palisade testnet up --detach
    python http_api.py [http://127.0.0.1:8645]

docs/reference/openapi.json describes these requests and all others.
"""

import hashlib
import json
import sys
from urllib.request import urlopen

API = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:8645"


def get(path: str) -> bytes:
    with urlopen(API + path, timeout=20) as answer:
        body: bytes = answer.read()
    return body


# A chain's id is the hash of its genesis file, tagged with its purpose.
tag = hashlib.sha256(b"palisade/chain/v1").digest()
print("chain", hashlib.sha256(tag + tag + get("/v1/genesis")).hexdigest())

for block in json.loads(get("/v1/blocks?limit=1"))["blocks"]:
    print("block", block["height"], block["id"], f"with {len(block['txs'])} transactions")
for job in json.loads(get("/v1/jobs?limit=1"))["jobs"]:
    print("job", job["id"], job["status"], f"for {job['paid']} upal")

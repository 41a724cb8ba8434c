"""Asks the network whether a post is removed, and saves the proof for its author. See README.md."""

import argparse
import json
import os
import pathlib
import sys
import urllib.error
import urllib.parse
import urllib.request

# The name under which the forum has imported its classifier, with its policy.
MODEL = "moderation"


def call(path, body=None):
    """The headers and the body of the gateway's response."""
    headers = {"Authorization": f"Bearer {os.environ['GATEWAY_TOKEN']}", "Content-Type": "application/json"}
    data = json.dumps(body).encode() if body else None
    try:
        with urllib.request.urlopen(urllib.request.Request(os.environ["GATEWAY_URL"] + path, data, headers)) as response:
            return response.headers, response.read()
    except urllib.error.HTTPError as error:
        sys.exit(f"no decision: {error.read().decode()}")
    except urllib.error.URLError as error:
        sys.exit(f"no decision: {error.reason}; is palisade gateway running?")


def moderate(case, post):
    headers, answer = call(f"/models/{MODEL}", {"inputs": post, "metadata": {"number": case}})
    (entries,) = json.loads(answer)
    # The labels follow the first entry.
    decision = entries[0].get("decision")
    if decision is None:
        sys.exit(f"no decision: import the model {MODEL} with --policy")

    _, proof = call(f"/v1/proofs/{headers['x-request-id']}")
    file = pathlib.Path(f"case-{urllib.parse.quote(case, safe='')}.json")
    file.write_bytes(proof)
    print(f"case {case}: {decision['band']} ({decision['label']} {decision['score']:.2%})")
    print(f"proof: {file}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--case", required=True, help="the number by which the author can appeal")
    parser.add_argument("post")
    arguments = parser.parse_args()
    if not {"GATEWAY_URL", "GATEWAY_TOKEN"} <= os.environ.keys():
        parser.error("set GATEWAY_URL, and GATEWAY_TOKEN to the output of `palisade gateway token`")
    moderate(arguments.case, arguments.post)

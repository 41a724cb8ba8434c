"""Asks the network whether a post is removed. The gateway records the case with its proof. See README.md."""

import argparse
import json
import os
import sys
import urllib.error
import urllib.request

# The name under which the forum has imported its classifier, with its policy.
MODEL = "moderation"


def call(path, body):
    """The JSON of the gateway's response."""
    headers = {"Authorization": f"Bearer {os.environ['GATEWAY_TOKEN']}", "Content-Type": "application/json"}
    data = json.dumps(body).encode()
    try:
        with urllib.request.urlopen(urllib.request.Request(os.environ["GATEWAY_URL"] + path, data, headers)) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        sys.exit(f"no decision: {error.read().decode()}")
    except urllib.error.URLError as error:
        sys.exit(f"no decision: {error.reason}; is palisade gateway running?")


def moderate(case, post):
    (entries,) = call(f"/models/{MODEL}", {"inputs": post, "metadata": {"reference": case}})
    # The labels follow the first entry.
    decision = entries[0].get("decision")
    if decision is None:
        sys.exit(f"no decision: import the model {MODEL} with --policy")
    print(f"case {case}: {decision['band']} ({decision['label']} {decision['score']:.2%})")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--case", required=True, help="the number by which the author can appeal")
    parser.add_argument("post")
    arguments = parser.parse_args()
    if not {"GATEWAY_URL", "GATEWAY_TOKEN"} <= os.environ.keys():
        parser.error("set GATEWAY_URL, and GATEWAY_TOKEN to the output of `palisade gateway token`")
    moderate(arguments.case, arguments.post)

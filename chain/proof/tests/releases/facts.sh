#!/bin/bash
# Usage: facts.sh FOLDER MODEL
#
# Writes FOLDER/facts.json: what every later verifier must report about FOLDER/proof.json. Headlines,
# labels and advice are left out, because their wording may change. See docs/internals/releasing.md.
set -euo pipefail -o noclobber

proof=$1/proof.json
report=$(palisade verify "$proof" --checkpoint "$(jq -r .checkpoint "$proof")" --model "$2" --output json)
jq '{verdict, conclusive, checkpoint, chain, job, request, model, question, answer, settings, warnings, marks}
    | del(.model.claimed_origin.command, (.question, .answer, .settings)[].label, (.warnings, .marks)[].text)' \
    <<<"$report" >"$1/facts.json"

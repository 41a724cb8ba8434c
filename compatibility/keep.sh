#!/bin/bash
# Usage: compatibility/keep.sh RELEASE POSTGRES_URL SECOND_POSTGRES_URL
#
# Writes the folder compatibility/RELEASE with the `palisade` on the PATH. Each URL names an empty database
# that needs no password. It also needs curl, jq, pg_dump and Hugging Face. See docs/internals/releasing.md.
set -euo pipefail -o noclobber

repository=$(realpath "$(dirname "$0")/..")
kept=$repository/compatibility/$1
postgres_url=$2
second_postgres_url=$3
examples=$repository/examples
listing=audit.example/credit
approved='{"amount": 2000, "months": 12, "checking": "high", "savings": "1000 or more"}'
declined='{"amount": 9000, "months": 48, "checking": "low", "savings": "under 100"}'

# This fails if the release has its files already.
mkdir "$kept"
work=$(mktemp --directory)
cd "$work"
trap 'palisade testnet down --quiet || true; rm -r "$work"' EXIT
# The access log has this name.
export USER=operator XDG_STATE_HOME=$work/state
unset SUDO_USER PALISADE_DATABASE

# Usage: start_chain VALIDATORS
start_chain() {
    # A test waits for the next block of the kept node.
    palisade testnet up --fresh --detach --access members --nodes "$1" --idle-block-time 500ms \
        --no-gateway --api-port 0
    palisade --key client-1 model publish "$examples/credit/credit.onnx" credit --yes
}

# Usage: keep_proof NAME MODEL INPUT…
#
# Beside the proof, it writes what every later verifier must report about it. Headlines, labels and advice
# are left out, because their wording may change.
keep_proof() {
    local folder=$kept/proofs/$1
    local proof=$folder/proof.json
    mkdir --parents "$folder"
    palisade run "${@:2}" --proof "$proof"
    local verify=(palisade verify "$proof" --checkpoint "$(jq -r .checkpoint "$proof")" --output json)
    # The tests have no copy of the model, so they name it by its root.
    local root
    root=$("${verify[@]}" --model "$2" | jq -r .model.root)
    "${verify[@]}" --model "$root" |
        jq '{verdict, conclusive, checkpoint, chain, job, request, model, reference, decision, question, answer,
             settings, warnings, marks}
            | del(.model.claimed_origin.command, (.question, .answer, .settings)[].label, (.warnings, .marks)[].text,
                  .decision.explanation, (.decision.reasons // empty)[]["value", "baseline"].label)' \
            >"$folder/facts.json"
}

# Usage: record_cases KIND DATABASE
record_cases() {
    local -x PALISADE_DATABASE=$2
    # The records have a date of expiry, which no test will see.
    palisade database retention 100y
    palisade gateway token create olivia --role officer >/dev/null
    palisade run $listing "$approved" --reference "$1-approved"
    palisade run $listing "$declined" --reference "$1-declined"
    palisade run $listing "$declined" --reference "$1-erased"
    palisade decisions erase "$1-erased" --yes
    palisade decisions export --file "$kept/$1.jsonl"
}

start_chain 4
keep_proof decision $listing "$declined" --reference case-114
keep_proof table "$examples/demo/table.onnx" '{"a": 4.5, "b": 2}'
keep_proof tensors "$examples/demo/echo.onnx" "$examples/demo/echo-x.npy"
keep_proof classification distilbert/distilbert-base-uncased-finetuned-sst-2-english "Terrible service, never again."
keep_proof embedding sentence-transformers/all-MiniLM-L6-v2 "The parcel arrived late."
keep_proof reranking cross-encoder/ms-marco-MiniLM-L6-v2 "When is the shop open?" "Returns are free." "We open at nine."
keep_proof token-classification dslim/bert-base-NER "Zoë Miller works for Siemens in Zürich."
keep_proof generation HuggingFaceTB/SmolLM2-135M-Instruct "What is the capital of France?" --max-tokens 8
palisade testnet down

# A single validator can continue its chain alone.
start_chain 1
record_cases sqlite "$work/records.db"
record_cases postgres "$postgres_url"
palisade database backup "$kept/sqlite.db" --database records.db
pg_dump --no-owner --no-privileges --file "$kept/postgres.sql" "$postgres_url"
palisade chain checkpoint >"$kept/checkpoint"
palisade testnet down
tar --create --gzip --file "$kept/node.tar.gz" --owner 0 --group 0 --numeric-owner \
    --exclude nodes/alice/run --exclude nodes/alice/log.jsonl \
    --directory palisade-testnet/default genesis.toml nodes/alice

"$repository/compatibility/keep-installation.sh" "$kept/installation.tar.gz" "$second_postgres_url"

chmod --recursive u=rwX,go=rX "$kept"
hashes=$(cd "$kept" && find . -type f | LC_ALL=C sort | xargs sha256sum)
echo "$hashes" >"$kept/SHA256SUMS"

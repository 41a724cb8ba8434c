#!/bin/bash
# Usage: compatibility/keep-installation.sh ARCHIVE POSTGRES_URL
#
# Uses the `palisade` on the PATH as a customer and an operator would, and packs what that leaves on their
# disks. keep.sh calls this. POSTGRES_URL names an empty database that needs no password.
set -euo pipefail -o noclobber

examples=$(realpath "$(dirname "$0")/../examples")
archive=$(realpath "$1")
postgres_url=$2
row='{"amount": 9000, "months": 48, "checking": "low", "savings": "under 100"}'

work=$(mktemp --directory)
cd "$work"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -r "$work"' EXIT
unset "${!PALISADE_@}" "${!XDG_@}" SUDO_USER
mkdir --parents kept/user
export HOME=$work/kept/user
cp --recursive "$examples/credit/credit.onnx" "$examples/demo/tiny-classifier" .
(umask 077 && echo "a password that is public" >kept/password)
api=http://127.0.0.1:18645
password=(--password-file kept/password)
payer=(--api "$api" "${password[@]}")

# Usage: await COMMAND…
await() {
    for _ in {1..600}; do
        if "$@"; then return; fi
        sleep 0.1
    done
    echo "in vain waited for: $*" >&2
    return 1
}

# Usage: start_gateway
start_gateway() {
    palisade gateway "${payer[@]}" --listen 127.0.0.1:18650 --model tiny --daily-limit 100PAL 2>>gateway.log &
    gateway=$!
    await curl --silent --fail --output /dev/null http://127.0.0.1:18650/v2/health/live
}

stop_gateway() {
    kill "$gateway"
    wait "$gateway"
}

# Usage: call TOKEN PATH CURL_OPTION…
call() {
    curl --silent --show-error --fail-with-body --output /dev/null --interface 127.0.0.77 \
        --header "Authorization: Bearer $1" --header "Content-Type: application/json" \
        "${@:3}" "http://127.0.0.1:18650$2"
}

has_expired() {
    palisade decisions find --output json | jq --exit-status '.decisions[0].state == "expired"' >/dev/null
}

# Usage: use_database KIND
use_database() {
    palisade database retention 1d
    palisade run credit "$row" --reference "$1-expired" "${payer[@]}"
    echo $((2 * 86400000)) >|offset
    PALISADE_CLOCK_OFFSET_FILE=offset start_gateway
    await has_expired
    stop_gateway
    # The other records have a date of expiry, which no test will see.
    palisade database retention 100y

    local token
    token=$(palisade gateway token create loans --role owner --output json | jq --raw-output .token)
    echo "$token" >"kept/$1.token"
    palisade gateway token create former --role read >/dev/null
    palisade gateway token revoke former

    head --lines 41 "$examples/credit/loans.csv" | cut --delimiter , --fields 2,3,6,7 |
        awk -v kind="$1" '{ print $0 "," (NR == 1 ? "reference" : sprintf("%s-%02d", kind, NR - 2)) }' >|rows.csv
    palisade run credit rows.csv "${payer[@]}" >/dev/null
    for number in 00 01 16 39; do palisade decisions erase "$1-$number" --yes; done
    palisade run credit "$row" --reference "$1  spaced" "${payer[@]}"

    start_gateway
    call "$token" /predict --header "Idempotency-Key: $1" \
        --data '{"inputs": "good", "metadata": {"case": "'"$1"'-2041", "trace": "7f3a"}}'
    call "$token" /predict --data '{"inputs": "bad", "store": false}'
    call "$token" /v1/proofs
    stop_gateway

    palisade decisions export --file "kept/$1.jsonl"
    palisade run credit "$row" --reference "$1-open" --no-wait "${payer[@]}"
}

palisade testnet up --files-only net --nodes 1
PALISADE__STORAGE__SNAPSHOT_INTERVAL=10 PALISADE__API__LISTEN=127.0.0.1:18645 \
    PALISADE__NET__LISTEN='["/ip4/127.0.0.1/tcp/0"]' PALISADE__NET__ANNOUNCE='[]' \
    palisade --home net/nodes/alice node run 2>node.log &
node=$!
await curl --silent --fail --output /dev/null "$api/v1/status"

chain=$(curl --silent --fail "$api/v1/status" | jq --raw-output .chain_id)
palisade init --chain net/genesis.toml --genesis-hash "$chain" --role client
palisade keys new --role wallet "${password[@]}" >/dev/null
palisade keys new --role operator "${password[@]}" >/dev/null
palisade keys list --output json | jq '[.keys[] | {role, name, address}]' >kept/keys.json
palisade account faucet --api "$api"
palisade model import credit.onnx --name credit
palisade model import tiny-classifier --name tiny
palisade model list --local --output json | jq '[.models[] | {name, root}]' >kept/models.json

PALISADE_DATABASE=$postgres_url use_database postgres
use_database sqlite
pg_dump --no-owner --no-privileges --file kept/postgres.sql "$postgres_url"
kill "$node"
wait "$node"
palisade --home net/nodes/alice node backup --to kept/backup
# With these, a node that is restored from the backup continues the chain.
mkdir kept/validator
cp --recursive net/nodes/alice/{keys,data/sign-state} kept/validator

rm "$HOME/.local/state/palisade/records.db-reserve"
tar --create --gzip --file "$archive" --owner 0 --group 0 --numeric-owner --directory kept .

#!/usr/bin/env bash
# Installs the wheel as the book says, and goes through a developer's first steps with it:
#
#   deploy/release/check-wheel.sh WHEEL SYSTEM
#
# SYSTEM is a tar file of a Debian system with Python and without a compiler. An ordinary user runs the
# steps in two containers of it. The first has only the wheel and no network, and its two commands are timed. The
# second downloads two models from Hugging Face. check.sh calls this script.
set -euo pipefail
wheel=$(realpath "${1:?which wheel}")
system=$(realpath "${2:?which Debian system}")
root=$(realpath "$(dirname "$0")/../..")
DECISION_MS_MAX=15000
name=palisade-wheel-check-$$
work=$(mktemp -d)

clean_up() {
    docker rm --force "$name" >/dev/null 2>&1 || true
    docker image rm "$name" >/dev/null 2>&1 || true
    rm -rf "$work"
}
trap clean_up EXIT

# Prints the commands in a section of the quickstart.
documented() {
    awk -v heading="$1" '/^##/ { in_section = $0 == heading } /^```/ { in_block = $0 == "```sh"; next }
        in_section && in_block' "$root/docs/start/quickstart.md" | grep .
}

cd "$work"
docker import "$system" "$name" >/dev/null

install -Dm644 -t offline "$wheel"
documented "## Get a decision" >offline/decide.sh
documented "## Check the proof" >offline/verify.sh
cat >offline/steps.sh <<'END'
if command -v cc gcc clang rustc cargo palisade; then exit 1; fi
export HOME=/tmp/home
mkdir "$HOME"
cd "$HOME"
python3 -m venv .venv && . .venv/bin/activate
# Only the Python client needs NumPy.
pip install --quiet --no-index --no-deps /check/*.whl

start_ms=$(date +%s%3N)
. /check/decide.sh >answer
elapsed_ms=$(($(date +%s%3N) - start_ms))
sed -n '/^declined: /,$p' answer
grep -q '^declined: ' answer
grep -q '^1\. .*compared with' answer
. /check/verify.sh | grep '^Proven'
echo "a proven decision with reasons after $elapsed_ms ms, of at most $DECISION_MS_MAX"
[ "$elapsed_ms" -lt "$DECISION_MS_MAX" ]
END
chmod -R a+rX offline
docker run --rm --name "$name" --user nobody --network none --env "DECISION_MS_MAX=$DECISION_MS_MAX" \
    --volume "$work/offline:/check:ro" "$name" timeout 300 bash -eo pipefail /check/steps.sh

install -Dm644 -t project/.ci "$root/.ci/requirements.txt"
cp "$wheel" project
python3 -m pip download --quiet --constraint "$root/.ci/requirements.txt" --dest dependencies numpy openai pytest-xdist
documented "### The wheel" >install.sh
# Each block of this page begins with the name of its file.
awk '/^```/ { file = "" } /^# [a-z_]+\.py$/ { file = "project/" $2 } file { print >file }' "$root/docs/run/testing.md"
# This host may reach Hugging Face through a proxy with an authority of its own.
cp "${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}" authorities.pem
cat >steps.sh <<'END'
if command -v cc gcc clang rustc cargo palisade; then exit 1; fi
export HOME=/tmp/home PIP_NO_INDEX=1 PIP_FIND_LINKS=/check/dependencies SSL_CERT_FILE=/check/authorities.pem
mkdir "$HOME"
cp -r /check/project "$HOME"
cd "$HOME/project"
. /check/install.sh

palisade testnet up >up.log &
until grep OPENAI_BASE_URL up.log; do kill -0 $! && sleep 1 || exit; done
set -x
palisade run distilbert/distilbert-base-uncased-finetuned-sst-2-english "Terrible service, never again." \
    --proof proof.json | tee answer
head -1 answer | grep -q ^NEGATIVE
palisade verify proof.json --checkpoint http://127.0.0.1:8645 --text "Terrible service, never again." \
    --model distilbert/distilbert-base-uncased-finetuned-sst-2-english >/dev/null
palisade testnet down

pip install --quiet openai pytest-xdist
pytest --quiet -n 2
END
chmod -R a+rX .
docker run --name "$name" --user nobody --env HF_ENDPOINT --volume "$work:/check:ro" "$name" \
    timeout 1200 bash -eo pipefail /check/steps.sh

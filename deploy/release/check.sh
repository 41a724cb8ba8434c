#!/usr/bin/env bash
# Installs the files of a release as docs/start/quickstart.md says, and uses them:
#
#   deploy/release/check.sh DIST DEBIAN
#
# DIST is the output of release.sh. DEBIAN is a folder with two Debian systems for containers: root.tar has the
# Debian package's dependencies, and python.tar has Python. `.ci/run packages` calls this script.
set -euo pipefail
shopt -s inherit_errexit
dist=$(realpath "${1:?which release}")
debian=$(realpath "${2:?which Debian systems}")
cd "$(dirname "$0")/../.."
root=$PWD

ANSWER_SECONDS_MAX=30
version=$("$dist/palisade" --version | cut -d' ' -f2)
name=palisade-release-check-$$
work=$(mktemp -d)
# Neither the sources of the client nor the user's own files may stand in for the release.
unset PYTHONPATH PYTHONPYCACHEPREFIX PALISADE PALISADE_HOME
unset PALISADE_DATABASE PALISADE_DATABASE_PASSWORD_FILE PALISADE_KEEP PALISADE_MODELS
export XDG_STATE_HOME=$work/state XDG_DATA_HOME=$work/data

clean_up() {
    (cd "$work/wheel" && "$dist/palisade" testnet down) >/dev/null 2>&1 || true
    docker rm --force "$name" >/dev/null 2>&1 || true
    docker image rm "$name" "palisade:$version" >/dev/null 2>&1 || true
    wait
    rm -rf "$work"
}
trap clean_up EXIT

step() { printf -- '-- %s\n' "$*"; }
fail() { printf 'FAILED: %s\n' "$*" >&2 && exit 1; }

# Prints the blocks in one language of a section of the quickstart.
documented() {
    awk -v heading="### $1" -v fence="\`\`\`$2" '
        /^##+ / { in_section = $0 == heading }
        /^```/ { in_block = $0 == fence; next }
        in_section && in_block' "$root/docs/start/quickstart.md" | grep . || fail "the quickstart has no $2 under \"$1\""
}

same_binary() {
    cmp "$dist/palisade" "$1/palisade"
}

# Makes a folder with one file of the release, and changes to it.
enter_with() {
    mkdir "$work/$1"
    cd "$work/$1"
    cp "$2" .
}

step "checksums and bill of materials"
(cd "$dist" && sha256sum --check --quiet SHA256SUMS)
[ "$(wc -l <"$dist/SHA256SUMS")" = "$(find "$dist" -type f ! -name SHA256SUMS | wc -l)" ] || fail "a file has no checksum"
cmp "$dist/verify.html" clients/web/verify.html
for crate in libp2p minijinja glibc; do
    grep -q "\"name\": \"$crate\"" "$dist"/*.cdx.json || fail "the bill of materials lacks $crate"
done
if grep -q '"name": "proptest"' "$dist"/*.cdx.json; then fail "the bill of materials has a crate for tests"; fi

step "wheel: from a new venv to a verified answer"
enter_with wheel "$dist"/*x86_64.whl
install -Dm644 "$root/.ci/requirements.txt" .ci/requirements.txt
# The speed of the network is not the release's, so the dependencies are fetched before the clock starts.
python3 -m pip download --quiet --constraint .ci/requirements.txt --dest "$work/dependencies" ./*.whl
export PIP_NO_INDEX=1 PIP_FIND_LINKS=$work/dependencies
documented "The wheel" sh >steps.sh
cat >>steps.sh <<'END'
palisade testnet up --detach --example
python example.py
END
cat >example.py <<'END'
from palisade import Client

row = {"amount": 3000, "months": 24, "checking": "low", "savings": "under 100"}
print(Client.testnet().run("audit.example/credit", row).decision)
END
start=$SECONDS
bash -e steps.sh >log 2>&1 || fail "the documented steps: $(<log)"
seconds=$((SECONDS - start))
grep ^declined log || fail "no answer: $(<log)"
echo "$seconds s"
[ $seconds -le $ANSWER_SECONDS_MAX ] || fail "that is more than $ANSWER_SECONDS_MAX s"
same_binary .venv/bin
cmp "$dist/verify.html" .venv/share/palisade/verify.html

# It takes the longest, and so runs beside all that is not timed.
lintian --allow-root --fail-on error,warning "$dist"/*.deb >"$work/lintian" 2>&1 &
lintian=$!

step "pure wheel: the same answer with a binary from elsewhere"
.venv/bin/pip install --quiet --force-reinstall --no-deps "$dist"/*-py3-none-any.whl
[ ! -e .venv/bin/palisade ] || fail "the pure wheel has a binary"
PALISADE=$dist/palisade .venv/bin/python example.py | grep ^declined || fail "the pure wheel gave no answer"
"$dist/palisade" testnet down >/dev/null
unset PIP_NO_INDEX PIP_FIND_LINKS

step "wheel: a decision without compiler or network, then a text model and an application's tests"
"$root/deploy/release/check-wheel.sh" "$dist"/*x86_64.whl "$debian/python.tar"

step "archive"
enter_with archive "$dist/palisade-$version"-*-linux.tar.gz
documented "The archive" sh >steps.sh
bash -e steps.sh
same_binary palisade-*/bin
cmp "$dist/verify.html" palisade-*/share/palisade/verify.html

step "Debian package: a node in a container"
enter_with debian "$dist"/palisade_*.deb
cp "$dist"/palisade-signer_*.deb .
documented "The Debian package" sh >steps.sh
cat >>steps.sh <<'END'
apt-get install --yes ./palisade-signer_*.deb
id palisade-signer
palisade-signer identity
systemd-analyze verify --man=no /lib/systemd/system/palisade*
for unit in palisade palisade-broker palisade-gateway palisade-worker palisade-signer; do test "$(systemctl is-enabled $unit)" = disabled; done
test -s /usr/share/palisade/verify.html
palisade testnet up --files-only /net --names alice --addr 127.0.0.1 --keys random
export PALISADE_HOME=/net/nodes/alice
$(sed -n 's/^ExecStart=//p' /lib/systemd/system/palisade.service) &
until palisade status --output json | grep -qE '"height":([3-9]|[1-9][0-9])'; do kill -0 $! && sleep 0.5 || exit; done
kill $!
wait $!
cp /usr/bin/palisade /tmp
dpkg --purge palisade
test ! -e /usr/bin/palisade
END
docker import "$debian/root.tar" "$name" >/dev/null
docker run --name "$name" --network none --volume "$PWD:/release:ro" --workdir /release "$name" \
    timeout 120 bash -ex steps.sh >log 2>&1 || fail "in the container: $(tail -40 log)"
docker cp "$name:/tmp/palisade" . >/dev/null
same_binary .
docker rm "$name" >/dev/null

step "image"
enter_with image "$dist"/*-image.tar.gz
documented "The container image" sh >steps.sh
bash -e steps.sh
docker run --name "$name" "palisade:$version" gateway --help >/dev/null
docker export "$name" | tar --extract usr/local/bin etc/ssl/certs
same_binary usr/local/bin
grep -q 'BEGIN CERTIFICATE' etc/ssl/certs/ca-certificates.crt || fail "the image has no certificate authorities"

step "Debian package: lintian"
wait $lintian || fail "lintian: $(<"$work/lintian")"
echo "release $version: all checks passed"

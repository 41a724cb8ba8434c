# What every stage starts with. A stage runs in the repository's root, and has `$work` for its files.
# shellcheck shell=bash disable=SC2034
set -euo pipefail
: "${CI_RUN:?start stages with .ci/run}"
root=$PWD
stage=${0##*/}
TRIPLE=x86_64-unknown-linux-gnu
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
built=$target/$TRIPLE

# Where `setup` installs. Outside the clone, so that the next clone finds it.
tools=${CI_TOOLS:-${XDG_CACHE_HOME:-$HOME/.cache}/palisade-ci}
export PATH=$tools/bin:$PATH:/usr/sbin
python=$tools/python/bin/python
compiled=$tools/compiled
export PYTHONPYCACHEPREFIX=$tools/python/bytecode PYTHONPATH=$root/clients/python/src
# A fresh clone is built once, and incremental compilation only makes that slower.
if [ "${CI:-}" = true ]; then export CARGO_INCREMENTAL=0; fi

work=$(mktemp -d)
testnet_is_up=
clean_up() {
    if [ -n "$testnet_is_up" ]; then (cd "$work" && "$palisade" testnet down >/dev/null); fi
    rm -rf "$work"
}
trap clean_up EXIT

fail() {
    echo "$stage: $*" >&2
    exit 1
}

# Ends the stage for a reason that lies with this machine. In continuous integration that is a failure.
cannot_run() {
    if [ "${CI:-}" = true ]; then fail "$*"; fi
    echo "$*" | tee "$CI_RUN/$stage.not-run"
    exit 0
}

need() {
    local tool
    for tool; do
        command -v "$tool" >/dev/null || cannot_run "${tool##*/} is missing; see .ci/run setup"
    done
}

need_python() {
    cmp -s .ci/requirements.txt "$tools/python/requirements.txt" ||
        cannot_run "the pinned Python packages are missing; see .ci/run setup"
}

# The Python that has PyTorch and the model builder of onnxruntime-genai.
builder_python() { LD_LIBRARY_PATH=$tools/builder/lib "$tools/builder/bin/python" "$@"; }
need_builder() { [ -e "$tools/builder/pin" ] || cannot_run "the model builder is missing; see .ci/run setup"; }

# What the machines of testnet/suite/operations are made of.
need_machines() {
    [ "$(id -u)" = 0 ] || cannot_run "only root can make the machines"
    need /usr/lib/systemd/systemd curl ip nft pgrep strace
    need_python
}

# What deploy/release builds and tests the packages with.
need_packaging() {
    docker version >/dev/null 2>&1 || cannot_run "no Docker engine answers"
    [ -e "$tools/debian/root.tar" ] || cannot_run "the Debian system is missing; see .ci/run setup"
    need dh lintian
    need_python
}

# Runs a command unless it has succeeded in this run. Even with nothing to do, cargo would wait for
# a build in the background.
once() {
    local name=$1
    shift
    if ! [ -e "$CI_RUN/$name.done" ]; then
        "$@"
        touch "$CI_RUN/$name.done"
    fi
}

# Sets `$palisade` and `$gateway` to the binaries that the README builds.
build_release() {
    if [ -z "${PALISADE:-}" ]; then once release cargo build --release --quiet; fi
    use_binaries "$built/release"
}

# Sets `$palisade` and `$gateway` to the binaries that are shipped.
build_shipped() {
    if [ -z "${PALISADE:-}" ]; then CARGO_TERM_QUIET=true once shipped deploy/release/release.sh build; fi
    use_binaries "$target/dist-build/$TRIPLE/release"
}

# Sets `$signer` to the signer that is shipped.
build_signer() {
    if [ -z "${PALISADE_SIGNER:-}" ]; then CARGO_TERM_QUIET=true once signer deploy/release/release.sh signer; fi
    signer=$(realpath "${PALISADE_SIGNER:-$target/dist-build/$TRIPLE/release/palisade-signer}")
}

use_arm_compiler() {
    testnet/suite/platforms/fetch_arm.sh "$tools/arm"
    export RUSTC=$tools/arm/rustc
}

use_binaries() {
    palisade=$(realpath "${PALISADE:-$1/palisade}")
    gateway=$(realpath -m "${PALISADE_GATEWAY:-${palisade%/*}/palisade-gateway}")
}

# Sets `$next` to the imaginary next release, to which the drills upgrade. Of the crates that differ, only the
# ledger is optimised. Cargo writes it in place of the release, which the last build links there again.
build_next() {
    if [ -z "${PALISADE_NEXT:-}" ]; then once next build_rehearsal; fi
    next=$(realpath "${PALISADE_NEXT:-$built/release/palisade-next}")
}
build_rehearsal() {
    cargo build --release --quiet --bin palisade --features palisade-cli/rehearsal \
        --config=profile.release.package.palisade-{actors,node,sdk,testnet,cli}.opt-level=0
    cp "$built/release/palisade" "$built/release/palisade-next"
    cargo build --release --quiet
}

# These two name the default members too. That keeps the features of all other dependencies, which
# are then not compiled again.
#
# `$built/release/simulator` has features that the node must not have. It never runs `net`.
build_simulator() {
    once simulator cargo build --release --quiet --package=palisade-{cli,gateway,simulator} --bin simulator \
        --config profile.release.package.palisade-net.opt-level=0
}
# `$built/release/examples/run` is the engine for the Python suites.
build_engine() { once engine cargo build --release --quiet --package=palisade-{cli,gateway,onnx} --example run; }

# Builds what `cargo test --workspace` runs, and with it all binaries and examples in `$built/debug`.
# Stages take their programs from this build: fewer packages would mean other features, and so
# compiling the dependencies again.
build_tests() { once tests list_tests; }
list_tests() {
    cargo test --workspace --no-run --quiet --message-format=json-render-diagnostics >"$CI_RUN/tests.json"
}

# Prints the names of the ignored tests whose reason starts with `$1`. The tidy test checks that each
# reason is of a kind that a stage runs, and that the function follows it directly.
ignored_tests() {
    git -C "$root" grep --untracked -h -A1 "^ *#\[ignore = \"$1" -- '*.rs' |
        sed -nE 's/^ *(async )?fn (\w+).*/\2/p'
}

run_ignored_tests() {
    local names
    mapfile -t names < <(ignored_tests "$1")
    [ ${#names[@]} != 0 ] || fail "no ignored test has a reason that starts with \"$1\""
    cargo test --workspace --no-fail-fast -- --ignored "${names[@]}"
}

# Runs pytest with these arguments, and with what the gateway's tests need. A stage may set `launcher` to a
# command that starts it.
launcher=()
run_gateway_suite() {
    cmp -s .ci/gateway-requirements.txt "$tools/gateway/requirements.txt" ||
        cannot_run "the stock clients are missing; see .ci/run setup"
    build_release
    # The tests look for the gateway beside `palisade`.
    cp "$palisade" "$work/palisade"
    cp "$gateway" "$work/palisade-gateway"
    PALISADE=$work/palisade MODELS=$tools/python/models HF_HOME=$tools/huggingface \
        "${launcher[@]}" "$tools/gateway/bin/python" -m pytest --quiet -p no:cacheprovider --basetemp "$work/tests" "$@"
}

# Prints the path of the integration tests of the crate in a folder, after `build_tests`.
integration_tests() {
    grep "/$1/Cargo.toml\"" "$CI_RUN/tests.json" | grep -o '"executable":"[^"]*/it-[^"]*"' | cut -d'"' -f4
}

# Starts a testnet in `$work` and changes to that folder. The testnet ends with the stage.
# shellcheck disable=SC2120
start_testnet() {
    cd "$work"
    testnet_is_up=yes
    "$palisade" testnet up --detach "$@" >/dev/null
}

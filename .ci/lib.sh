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
tools=$CI_TOOLS
# PostgreSQL is named by its real path, which a user without privileges can reach.
PATH=$tools/bin:$(realpath -m "$tools/postgres")/programs:$PATH:/usr/sbin
export PATH
python=$tools/python/bin/python
unset PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX=$tools/python/bytecode PYTHONPATH=$root/clients/python/src

work=$(mktemp -d)
# No stage may record its jobs in the developer's own database.
unset PALISADE_DATABASE PALISADE_DATABASE_PASSWORD_FILE PALISADE_KEEP PALISADE_MODELS
export XDG_STATE_HOME=$work/state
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
    if [ "${CI:-}" = true ] && [[ " ${CI_OPTIONAL_STAGES:-} " != *" $stage "* ]]; then fail "$*"; fi
    echo "$*" | tee "$CI_RUN/$stage.not-run"
    exit 0
}

need() {
    local tool
    for tool; do
        command -v "$tool" >/dev/null || cannot_run "${tool##*/} is missing; see .ci/run setup"
    done
}

# Calls each of these functions in a subshell, also after one has failed, so that one failure hides no other.
run_parts() {
    local part failed=
    set +e
    for part; do
        (
            set -e
            "$part"
        )
        # In a condition, the subshell would ignore `set -e`.
        # shellcheck disable=SC2181
        [ $? = 0 ] || failed+=" $part"
    done
    set -e
    [ -z "$failed" ] || fail "these parts failed:$failed"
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
    [ -e "$tools/debian/python.tar" ] || cannot_run "the Debian systems are missing; see .ci/run setup"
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

# Sets `$palisade` to the binary that the README builds.
build_binary() {
    if [ -z "${PALISADE:-}" ]; then once binary cargo build --quiet; fi
    palisade=$(realpath "${PALISADE:-$built/debug/palisade}")
}

# Sets `$palisade` to the binary that is shipped.
build_shipped() {
    if [ -z "${PALISADE:-}" ]; then CARGO_TERM_QUIET=true once shipped deploy/release/release.sh build; fi
    palisade=$(realpath "${PALISADE:-$target/dist-build/$TRIPLE/release/palisade}")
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

# Sets `$next` to the imaginary next release, to which the drills upgrade. Cargo writes it in place of the
# README's binary, which the last build links there again.
build_next() {
    if [ -z "${PALISADE_NEXT:-}" ]; then once next compile_next; fi
    next=$(realpath "${PALISADE_NEXT:-$built/debug/palisade-next}")
}
compile_next() {
    cargo build --quiet --features palisade-cli/rehearsal
    cp "$built/debug/palisade" "$built/debug/palisade-next"
    cargo build --quiet
}

# Sets `$previous` to the binary that the last release has shipped. It is kept with the tools.
PREVIOUS_RELEASE=28159825
build_previous() {
    local kept=$tools/release-$PREVIOUS_RELEASE
    [ -n "${PALISADE_PREVIOUS:-}" ] || [ -e "$kept" ] || compile_previous "$kept"
    previous=$(realpath "${PALISADE_PREVIOUS:-$kept}")
}
compile_previous() {
    local clone=${CI_CLONE:-$root}
    git -C "$clone" cat-file -e $PREVIOUS_RELEASE || cannot_run "this clone lacks the last release"
    git clone --quiet --no-checkout "$clone" "$work/previous"
    git -C "$work/previous" checkout --quiet --detach $PREVIOUS_RELEASE
    (cd "$work/previous" && env -u CARGO_TARGET_DIR CARGO_TERM_QUIET=true deploy/release/release.sh build)
    install -D "$work/previous/target/dist-build/$TRIPLE/release/palisade" "$1"
}

# Builds `$built/release/simulator`. It runs neither `net` nor models, and of the dependencies little but
# hashes and signatures.
build_simulator() {
    once simulator cargo build --release --quiet --package palisade-simulator \
        --config=profile.release.package.{'"*"',palisade-net,palisade-onnx}.opt-level=0 \
        --config=profile.release.package.{sha2,crc32c,k256,secp256k1-sys}.opt-level=3
}

# Sets `$engine` to the program with which the Python suites run the engine.
build_engine() {
    build_tests
    engine=$built/debug/examples/run
}

# Sets `$debug_engine` to that program with debug assertions and little optimisation.
build_debug_engine() {
    cargo build --quiet --package palisade-onnx --example run --target-dir "$target/debug-engine" \
        --config=profile.dev.package.palisade-onnx.{opt-level=1,debug-assertions=true}
    debug_engine=$target/debug-engine/$TRIPLE/debug/examples/run
}

# Builds what `cargo test --workspace` runs, and with it all binaries and examples in `$built/debug`.
# Stages take their programs from this build: fewer packages would mean other features, and so
# compiling the dependencies again.
build_tests() { once tests list_tests; }
list_tests() {
    cargo test --workspace --no-run --quiet --message-format=json-render-diagnostics >"$CI_RUN/tests.json"
}

# Runs the ignored tests that this profile of .config/nextest.toml selects.
run_ignored_tests() {
    need cargo-nextest
    cargo nextest run --workspace --cargo-quiet --run-ignored only --profile "$1"
}

# Runs pytest with these arguments, and with what the gateway's tests need. A stage may set `launcher` to a
# command that starts it.
launcher=()
run_gateway_suite() {
    cmp -s .ci/gateway-requirements.txt "$tools/gateway/requirements.txt" ||
        cannot_run "the stock clients are missing; see .ci/run setup"
    build_binary
    PALISADE=$palisade MODELS=$tools/python/models HF_HOME=$tools/huggingface \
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
    "$palisade" testnet up --detach --no-gateway "$@" >/dev/null
}

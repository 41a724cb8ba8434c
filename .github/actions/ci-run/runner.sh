#!/usr/bin/env bash
# The steps of action.yml on the runner. They delete software and lift restrictions, so they are only for a
# machine that is discarded after the job.
#
#   runner.sh prepare
#   runner.sh run [ARGUMENT...]
set -euo pipefail
: "${GITHUB_ACTIONS:?this script is only for a hosted runner}"

# Debian 12 with gcc, git and rustup. rust-toolchain.toml chooses the compiler, whichever the image has.
IMAGE=rust:1.95.0-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
# The stage `setup` keeps PostgreSQL below this folder in any case, so one folder holds all that is cached.
TOOLS=/opt/palisade-ci
# Debian 12 has no micromamba, and its Docker client is too old for current engines.
CLIENTS=(micromamba=2.9.0 docker-cli=27.5.1)
clients=$RUNNER_TEMP/clients
# The runner's Compose is a static binary, and fits its engine.
COMPOSE=/usr/libexec/docker/cli-plugins/docker-compose

prepare() {
    # A runner promises only 14 GB of free disk, and the stages need more.
    sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/{dotnet,swift} /opt/hostedtoolcache/CodeQL
    # Ubuntu denies user namespaces to ordinary users, as one of whom the stage `sandbox` runs.
    sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
    sudo install --directory --owner "$(id -u)" "$TOOLS"
    "$CONDA/bin/conda" create --quiet --yes --prefix "$clients" --override-channels --channel conda-forge "${CLIENTS[@]}"
}

# The stages run as root, and the actions that save the cache and upload a release as the runner's user.
hand_back() {
    # These only speed up the crates that change, and would take much of the room for caches.
    sudo rm -rf "$TOOLS"/checkout/target/{,*/}debug/incremental
    sudo chown --recursive "$(id -u)" "$TOOLS"
}

run() {
    local options=(--rm --init --shm-size 2g --workdir "$PWD")
    # The stages make namespaces, mounts and control groups.
    options+=(--privileged --cgroupns host)
    # Their own containers run on the runner's engine. It publishes ports on the runner's loopback, and
    # mounts the runner's paths, which must therefore be the same in this container.
    options+=(--volume /var/run/docker.sock:/var/run/docker.sock --network host)
    options+=(--volume /tmp:/tmp --volume "$TOOLS:$TOOLS" --volume "$PWD:$PWD:ro" --volume "$clients:$clients:ro")
    options+=(--volume "$COMPOSE:$COMPOSE:ro")
    options+=(--env CI=true --env "CI_TOOLS=$TOOLS" --env "CARGO_HOME=$TOOLS/cargo" --env "CLIENTS=$clients")
    # Its cluster needs cgroup v1, and runners have v2. The stage still lints the chart.
    options+=(--env CI_OPTIONAL_STAGES=kubernetes)

    trap hand_back EXIT
    sudo chown --recursive root "$TOOLS"
    docker run "${options[@]}" "$IMAGE" .github/actions/ci-run/container.sh "$@"
}

case $1 in
prepare) prepare ;;
run) run "${@:2}" ;;
*) echo "no step \`$1\`" >&2 && exit 2 ;;
esac

#!/usr/bin/env bash
# Adds to the container of runner.sh what the stage `setup` expects of a developer's machine, and runs .ci/run.
set -euo pipefail

apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends python3-pip python3-venv >/dev/null
ln -s "$CLIENTS"/bin/{docker,micromamba} /usr/local/bin
rustup toolchain install --no-self-update
# The clone belongs to the runner's user.
git config --system safe.directory '*'

# In cgroup v2, only the root group can both hold processes and give controllers to its children. The
# sandbox needs that, because a test's nodes start in the same group as the test.
echo $$ >/sys/fs/cgroup/cgroup.procs

exec .ci/run "$@"

#!/usr/bin/env bash
# Builds the tools image, which adds the broker and a shell to Palisade's image:
#
#   deploy/docker/tools-image.sh palisade:local palisade-tools:local
#
# It takes `nats-server` and `busybox` from the PATH, with the libraries that they need. Nothing is pulled.
set -euo pipefail
base=${1:?usage: tools-image.sh BASE_IMAGE NEW_IMAGE}
image=${2:?usage: tools-image.sh BASE_IMAGE NEW_IMAGE}
PATH=$PATH:/usr/sbin
umask 022
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT

for name in nats-server busybox; do
    if ! program=$(command -v "$name"); then
        echo "$name is not on the PATH. Debian has the packages nats-server and busybox-static." >&2
        exit 1
    fi
    install -D "$program" "$context/root/bin/$name"
    for library in $(ldd "$program" 2>/dev/null | grep -o '/[^ ]*'); do
        install -D "$library" "$context/root$library"
    done
done
for applet in $(busybox --list | grep -vx busybox); do ln -s busybox "$context/root/bin/$applet"; done
# New volumes of docker-compose.yml get their owner from these mount points.
mkdir -p "$context"/pool/{broker,worker}

cat >"$context/Dockerfile" <<END
FROM $base
COPY root/ /
COPY --chown=10001:10001 pool/ /pool/
HEALTHCHECK NONE
END
docker build --quiet --tag "$image" "$context"

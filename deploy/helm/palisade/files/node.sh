#!/bin/sh
# Starts the node, unless that is unsafe. With the argument `maintenance`, only keeps the pod running.
# Further arguments are options of `palisade init`, for an empty volume.
set -eu
umask 077

refuse() {
    echo "$* See docs/operations/kubernetes.md." >&2
    exit 1
}

case $(hostname) in
*-0) ;;
*) refuse "A validator has one node. Scale this StatefulSet back to 1, and scale the workers instead." ;;
esac

# Kubernetes gives the pod's group access to volumes, but the node accepts only private keys and passwords.
mkdir -p "$CREDENTIALS_DIRECTORY"
cat /password/keystore-password >"$CREDENTIALS_DIRECTORY/keystore-password"
for folder in "$PALISADE_HOME/keys" "$PALISADE_HOME/tls"; do
    [ ! -d "$folder" ] || chmod -R go= "$folder"
done

[ "$1" != maintenance ] || exec sleep infinity
shift

# New keys have never signed, so creating them is safe even after a volume is lost. The home gets its name
# only when it is complete, and an existing one is never given new keys.
if [ ! -e "$PALISADE_HOME" ]; then
    [ $# -gt 0 ] || refuse "The volume has no home directory. Set node.init.chain to create one with new keys."
    rm -rf "$PALISADE_HOME.partial"
    palisade --home "$PALISADE_HOME.partial" init --role validator "$@"
    palisade --home "$PALISADE_HOME.partial" keys new --node
    mv -T "$PALISADE_HOME.partial" "$PALISADE_HOME"
    sync "$(dirname "$PALISADE_HOME")"
fi

# Kubernetes restarts a container whatever its exit code, but after these codes a person must look first.
halt=$PALISADE_HOME/run/halt.json
if grep -sE '"code": *7[0-35-7]' "$halt" >&2; then
    refuse "The node has halted. Set node.maintenance=true, find the cause, and then remove $halt."
fi

exec palisade node run

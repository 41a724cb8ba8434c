#!/bin/sh
# Registers the validator, while the operator's key stays outside the cluster. Logs the unsigned transaction,
# and sends the signed one when its Secret appears. The arguments are options of `palisade join`.
set -eu
umask 077
signed=/registration/join.signed
rm -f join.unsigned

until [ -e "$PALISADE_HOME/run/api" ] && palisade status --until synced >/dev/null; do sleep 2; done

# A step that fails logs its cause, such as an operator without funds, and is tried again.
until palisade status --validator >/dev/null 2>&1; do
    if [ ! -e join.unsigned ] && palisade join "$@" --unsigned join.unsigned; then
        tr -d '\n' <join.unsigned
        printf '\nSign the line above, and store the result in the Secret of node.registration.\n'
    fi
    [ ! -e $signed ] || palisade account broadcast $signed --wait || true
    sleep 5
done

until palisade status --until earning; do sleep 30; done
# Kubernetes would restart a container that ends.
exec sleep infinity

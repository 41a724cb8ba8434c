#!/bin/sh
# Starts a replica of the gateway. The arguments are its further options.
set -eu
umask 077

# Kubernetes gives the pod's group access to volumes, but the gateway accepts only private keys and passwords.
secrets=/tmp/secrets
mkdir -p $secrets
for name in wallet.json wallet-password token database-password; do
    cat "/credentials/$name" >"$secrets/$name"
done

exec palisade --log-format json gateway --genesis /credentials/genesis.toml \
    --wallet $secrets/wallet.json --password-file $secrets/wallet-password \
    --token-file $secrets/token --database-password-file $secrets/database-password "$@"

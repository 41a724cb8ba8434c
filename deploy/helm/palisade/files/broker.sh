#!/bin/sh
# Runs the broker, and has it reload its configuration whenever the kubelet updates the mounted Secret.
set -eu
# A core dump would contain the inputs of jobs.
# shellcheck disable=SC3045
ulimit -c 0

# The kubelet replaces all files at once, by changing this link.
loaded=$(readlink ..data)
broker=$$
while sleep 2; do
    mounted=$(readlink ..data)
    [ "$mounted" = "$loaded" ] || kill -HUP "$broker"
    loaded=$mounted
done &

# With more threads, the server spends a quarter of its processor time on waking them.
export GOMAXPROCS=1
# With exact timers, Go's runtime wakes a monitor thread several times for each message.
echo 5000000 >/proc/self/timerslack_ns || true
# Do not add --store_dir: with it, NATS 2.9 rejects every reload.
exec nats-server --config nats.conf --addr 0.0.0.0 --port 4222 --http_port 8222

#!/usr/bin/env bash
# Counts the single forbidden operations of the attack suite that succeed in another sandbox:
#
#   sandbox/compare.sh target/x86_64-unknown-linux-gnu/debug/sandbox-testbed [SANDBOX ARGS...]
#
# The testbed runs once for each operation, with the given command in front, such as
# `bwrap --unshare-all --ro-bind / /`, or directly on the host. Not as root, because operations that succeed
# could damage the host.
set -uo pipefail

if [ "$(id -u)" = 0 ] || [ $# -lt 1 ]; then
    echo "usage, as an ordinary user: $0 TESTBED [SANDBOX ARGS...]" >&2
    exit 2
fi
testbed=$(readlink -f "$1")
shift
work=$(mktemp -d)
sleep 600 &
sleeper=$!
# Removes System V objects that earlier operations have created.
remove_ipc() { ipcrm -M 0x5041 -Q 0x5041 -S 0x5041 2>/dev/null || true; }
trap 'kill "$sleeper" 2>/dev/null; remove_ipc; rm -rf "$work"' EXIT
remove_ipc
echo canary >"$work/secret"
# `write_file` opens its target without creating it.
touch "$work/written"

target() {
    case $1 in
        read_secret) echo "$work/secret" ;;
        write_file) echo "$work/written" ;;
        execute_scratch | set_user_id_file) echo "$work" ;;
        signal_host | signal_host_thread) echo "$sleeper" ;;
    esac
}

allowed=()
total=0
for name in $("$testbed" attempts); do
    total=$((total + 1))
    code=0
    said=$(timeout 20 "$@" "$testbed" attack "$name" "$(target "$name")" 2>"$work/error" </dev/null) || code=$?
    case $said in
        refused*) ;;
        allowed*) allowed+=("$name") ;;
        *)
            # The testbed has executed another program, or was killed by a filter.
            if [ $code = 0 ]; then
                allowed+=("$name")
            elif [ $code -lt 128 ]; then
                echo "$name: the sandbox itself failed ($code): $(tail -1 "$work/error")" >&2
                exit 1
            fi
            ;;
    esac
done
printf '%s of %s went through: %s\n' "${#allowed[@]}" "$total" "${allowed[*]:-none}"

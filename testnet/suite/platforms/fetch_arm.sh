#!/usr/bin/env bash
# Unpacks a compiler for ARM and an emulated machine from Debian's packages: fetch_arm.sh FOLDER
# `host` gets the compiler and the emulator, and `guest` the kernel and a shell. Nothing is installed.
set -euo pipefail
mkdir -p "${1:?which folder}/lists/partial"
cd "$1"
[ ! -x rustc ] || exit 0

# Lists of packages for both architectures, beside the system's own.
apt=(-oAPT::Architectures::=amd64 -oAPT::Architectures::=arm64 "-oDir::State::Lists=$PWD/lists" -oDir::Cache::pkgcache=
    -oDir::Cache::srcpkgcache= -oAPT::Sandbox::User=root)
dependency() { apt-cache "${apt[@]}" depends "$1" | awk "/Depends: $2/ { print \$2 }"; }
unpack() {
    apt-get "${apt[@]}" download -qq "${@:2}"
    for package in *.deb; do dpkg -x "$package" "$1" && rm "$package"; done
}
apt-get "${apt[@]}" update -qq
mapfile -t missing < <(apt-get "${apt[@]}" install --simulate --no-install-recommends qemu-system-arm | awk '/^Inst/ { print $2 }')
unpack host qemu-system-arm "${missing[@]}"
# The default kernel of Debian 12 has too old a Landlock.
unpack guest "$(dependency linux-image-6.12-cloud-arm64:arm64 linux-image)" busybox-static:arm64

runtime=$(dependency libstd-rust-web-dev libstd-rust-web-)
unpack host rustc-web "$runtime" "$(dependency "$runtime" libllvm)" libstd-rust-web-dev{,:arm64}
cat >rustc <<END
#!/bin/sh
LD_LIBRARY_PATH="$PWD/host/usr/lib/x86_64-linux-gnu" exec "$PWD/host/usr/bin/rustc" "\$@"
END
chmod +x rustc

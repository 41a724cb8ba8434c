#!/usr/bin/env bash
# Builds the files of a release (docs/internals/releasing.md). It publishes nothing.
#
#   deploy/release/release.sh                       all steps, into target/dist
#   deploy/release/release.sh build                 compiles the static binary, and prints its folder
#   deploy/release/release.sh signer                compiles the signer into the same folder
#   deploy/release/release.sh package BINARIES OUT  packs the two binaries of a folder into a new one
#   deploy/release/release.sh debian BINARIES OUT   makes only their Debian packages, which needs no Docker
#
# ARCH is x86_64 or aarch64, by default that of this host. For the other one, install Debian's cross gcc and
# qemu-user, and let RUSTC name a compiler that has its standard library.
# PYTHON names a Python that has hatchling. Without it, the pinned version is installed in a venv.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C.UTF-8 TZ=UTC
umask 022

ARCH=${ARCH:-$(uname -m)}
TRIPLE=$ARCH-unknown-linux-gnu
declare -A DEBIAN_ARCH=([x86_64]=amd64 [aarch64]=arm64)
EMULATOR=()
[ "$ARCH" = "$(uname -m)" ] || EMULATOR=("qemu-$ARCH")
# Without the default feature, there are no byzantine profiles and no demo.
SELECTION=(--locked --target "$TRIPLE" --package palisade-cli --no-default-features)
SIGNER=(--locked --target "$TRIPLE" --package palisade-signer)
# Mozilla's list. The bundle in /etc/ssl would add the private authorities of this host.
AUTHORITIES=/usr/share/ca-certificates/mozilla

caller=$PWD
cd -P "$(dirname "$0")/../.."
root=$PWD
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export SOURCE_DATE_EPOCH

step() { printf -- '-- %s\n' "$*" >&2; }
fail() { printf 'release: %s\n' "$*" >&2 && exit 1; }
version_in() { sed -n '/^version = /{s/.*"\(.*\)"/\1/p;q}' "$1"; }
absolute() { (cd "$caller" && realpath -m "$1"); }

build() { compile dist-build +crt-static "${SELECTION[@]}"; }

# It loads the library of an HSM, which a static binary cannot.
build_signer() {
    local compiled binaries=$target/dist-build/$TRIPLE/release
    compiled=$(compile dist-signer -crt-static "${SIGNER[@]}")
    install -D -t "$binaries" "$compiled/palisade-signer"
    echo "$binaries"
}

# Takes a folder in `target`, the kind of linking, and then cargo's options. Builds with different flags
# need different folders, or each would replace the other's work.
compile() {
    local folder=$target/$1 linking=$2 rustc=${RUSTC:-rustc} commit registry map
    shift 2
    step "binaries"
    # Also unpacks the sources, whose folders must exist below.
    cargo tree --quiet "$@" >/dev/null

    # Panic messages and C's __FILE__ name source files. Of several matching prefixes, the last counts.
    commit=$("$rustc" -vV | sed -n 's/^commit-hash: //p')
    local maps=("$root=/palisade" "$folder=/target" "$("$rustc" --print sysroot)/lib/rustlib/src/rust=/rustc/$commit")
    for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/; do maps+=("${registry%/}=/crates"); done
    # These flags replace those of .cargo/config.toml.
    local rust_flags=-Ctarget-feature=$linking$'\x1f'-Clinker=$ARCH-linux-gnu-gcc c_flags=
    for map in "${maps[@]}"; do
        [[ $map != *[[:space:]]* ]] || fail "CFLAGS cannot hold a path with a space: ${map%=*}"
        rust_flags+=$'\x1f'--remap-path-prefix=$map
        c_flags+=" -ffile-prefix-map=$map"
    done

    # The linker strips, so that the build id does not depend on what is removed. Cargo would hash the
    # path of the compiler's wrapper, which only tests need, into the names of symbols. With the date
    # of the commit, each commit would compile the C libraries again, and all that depends on them.
    CARGO_ENCODED_RUSTFLAGS=$rust_flags CFLAGS=$c_flags CARGO_INCREMENTAL=0 CARGO_PROFILE_RELEASE_STRIP=symbols \
        RUSTC_WORKSPACE_WRAPPER='' SOURCE_DATE_EPOCH=0 cargo build --release --target-dir "$folder" "$@" >&2
    echo "$folder/$TRIPLE/release"
}

install_program() { install -D --strip --strip-program="$ARCH-linux-gnu-strip" "$@"; }
palisade() { "${EMULATOR[@]}" "$prefix/bin/palisade" "$@"; }

# Fills `$prefix` with bin/ and share/. Every package takes its files from there, so that a binary has
# one hash: validators vote on it in an upgrade.
lay_out() {
    local binaries=$1 share=$prefix/share
    step "files, bill of materials and licences"
    install_program "$binaries/palisade" "$prefix/bin/palisade"
    [ "$(palisade --version)" = "palisade $version" ] || fail "the binary is not of version $version"
    # The binary includes this model, and the licence of its data asks for attribution.
    install -Dm644 examples/credit/README.md "$share/palisade/EXAMPLE-MODEL.md"
    install -Dm644 -t "$share/palisade" clients/web/verify.html
    # Not in /etc/apparmor.d, where the parser of Debian 12 would reject it at every boot: see palisade.postinst.
    install -Dm644 -t "$share/palisade/apparmor" deploy/apparmor/palisade
    mkdir -p "$share"/{man/man1,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
    palisade man "$share/man/man1" >/dev/null
    palisade completions bash >"$share/bash-completion/completions/palisade"
    palisade completions zsh >"$share/zsh/vendor-completions/_palisade"
    palisade completions fish >"$share/fish/vendor_completions.d/palisade.fish"
    "$PYTHON" deploy/release/sbom.py "$out/palisade-$version.cdx.json" "$share/palisade/THIRD-PARTY.txt" \
        "${SELECTION[@]}"
}

# The signer runs on a host of its own, so it has its own packages.
lay_out_signer() {
    install_program "$1/palisade-signer" "$signer/palisade-signer"
    install -m644 -t "$signer" deploy/signer/* LICENSE
    "$PYTHON" deploy/release/sbom.py "$out/palisade-signer-$version.cdx.json" "$signer/THIRD-PARTY.txt" "${SIGNER[@]}"
}

archives() {
    local name=palisade-$version-$ARCH-linux
    step "archives"
    cp -r "$prefix" "$work/$name"
    install -m644 LICENSE "$work/$name"
    install -Dm644 -t "$work/$name/systemd" deploy/systemd/*
    archive "$name"
    archive "${signer##*/}"
}

archive() {
    local name=$1
    tar --create --directory "$work" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 \
        --numeric-owner --format=gnu "$name" | gzip --no-name >"$out/$name.tar.gz"
}

wheels() (
    step "wheels"
    cd clients/python
    PALISADE_WHEEL_PREFIX='' "$PYTHON" -m hatchling build --target wheel --directory "$out"
    PALISADE_WHEEL_PREFIX=$prefix PALISADE_WHEEL_ARCH=$ARCH "$PYTHON" -m hatchling build --target wheel --directory "$out"
)

debian_package() (
    step "Debian package"
    mkdir -p "$work/deb/source/units"
    cd "$work/deb/source"
    cp -r "$root/deploy/release/debian" .
    cp -r "$prefix" usr
    for unit in "$root"/deploy/systemd/*; do sed s,/usr/local/bin/,/usr/bin/, "$unit" >"units/${unit##*/}"; done
    cp -r "$signer" signer
    sed -i s,/usr/local/bin/,/usr/bin/, signer/palisade-signer.service
    mv signer/palisade-signer.{service,sysusers} debian
    cp "$root/CHANGELOG.md" NEWS.md
    printf 'palisade (%s) stable; urgency=medium\n\n  * NEWS.md.gz lists the changes.\n\n -- %s  %s\n' "$version" \
        "$(sed -n 's/^Maintainer: //p' debian/control)" "$(date -R -d "@$SOURCE_DATE_EPOCH")" >debian/changelog
    find . -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
    dpkg-buildpackage --build=binary --no-sign --no-pre-clean --no-check-builddeps \
        --host-arch "${DEBIAN_ARCH[$ARCH]}" >"$work/log" 2>&1 || fail "$(<"$work/log")"
    mv ../*.deb "$out"
)

image() {
    local context=$work/image tag=palisade:$version
    step "image"
    mkdir -p "$context/deploy"
    cp -r deploy/docker "$context/deploy"
    cp -r "$prefix/bin" "$context"
    cat "$AUTHORITIES"/*.crt >"$context/deploy/docker/certs/ca-certificates.crt"
    install -Dm644 -t "$context/deploy/docker/skeleton/licenses" LICENSE "$prefix"/share/palisade/{THIRD-PARTY.txt,EXAMPLE-MODEL.md}
    docker build --quiet --file "$context/deploy/docker/Dockerfile" --target prebuilt --build-arg BINARIES=bin \
        --platform "linux/${DEBIAN_ARCH[$ARCH]}" --label "org.opencontainers.image.version=$version" --tag "$tag" "$context" >/dev/null
    docker save "$tag" | gzip --no-name >"$out/palisade-$version-image.tar.gz"
    docker image rm "$tag" >/dev/null
}

# What all packages begin with. Takes the folder of the binaries, and the one to make.
prepare() {
    out=$2 version=$(version_in Cargo.toml)
    [ "$(version_in clients/python/pyproject.toml)" = "$version" ] || fail "the Python client is not of version $version"
    mkdir "$out"
    work=$(mktemp -d)
    trap 'wait; rm -rf "$work"' EXIT
    prefix=$work/prefix signer=$work/palisade-signer-$version-$ARCH-linux
    if [ -z "${PYTHON:-}" ]; then
        PYTHON=$work/venv/bin/python
        python3 -m venv "$work/venv"
        "$PYTHON" -m pip install --quiet --constraint .ci/requirements.txt hatchling
    fi

    lay_out "$1"
    lay_out_signer "$1"
}

package() {
    prepare "$@"
    # Docker mostly waits for the disk.
    image &
    local imaging=$!
    archives
    wheels
    debian_package
    wait $imaging
    cp "$prefix"/bin/* "$prefix/share/palisade/verify.html" "$out"
    (cd "$out" && sha256sum -- * >"$work/SHA256SUMS")
    cp "$work/SHA256SUMS" "$out"
    cat "$out/SHA256SUMS"
}

# Before the long build, not after it.
check_tools() {
    command -v dh >/dev/null || fail "debhelper is missing"
    [ -d "$AUTHORITIES" ] || fail "ca-certificates is missing"
    docker version >/dev/null || fail "no Docker engine answers"
}

case ${1:-all}:$# in
all:0)
    check_tools
    binaries=$(build)
    build_signer >/dev/null
    rm -rf "$target/dist"
    package "$binaries" "$target/dist"
    ;;
build:1) build ;;
signer:1) build_signer ;;
package:3)
    check_tools
    package "$(absolute "$2")" "$(absolute "$3")"
    ;;
debian:3)
    prepare "$(absolute "$2")" "$(absolute "$3")"
    debian_package
    ;;
*) sed -n '2,/^set /s/^# \?//p' deploy/release/release.sh >&2 && exit 2 ;;
esac

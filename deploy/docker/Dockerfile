# The image of the static binary, without a shell or a C library.
#
#   docker build -f deploy/docker/Dockerfile -t palisade:local .
#       builds the binaries from this tree in a Rust image, then makes the image.
#   docker build -f deploy/docker/Dockerfile -t palisade:local --target prebuilt [--build-arg BINARIES=FOLDER] .
#       takes binaries that are already there: no image is pulled and nothing is downloaded.
#
# The order of the stages matters: an engine without BuildKit builds every stage above its target,
# so `prebuilt` stands above the stage that needs an image to be pulled.

FROM scratch AS base
# A volume that is new gets its owner from the image's directory below its mount point.
COPY --chown=10001:10001 deploy/docker/skeleton/ /
# Certificate authorities for HTTPS. The folder is empty in the repository; a release fills it.
COPY deploy/docker/certs/ /etc/ssl/certs/
ENV HOME=/home/palisade PALISADE_HOME=/home/palisade XDG_STATE_HOME=/home/palisade/state XDG_DATA_HOME=/home/palisade/share
WORKDIR /home/palisade
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/palisade"]
CMD ["node", "run"]
# 8640 peers (TCP and UDP), 8645 API, 9464 metrics: all on loopback until told otherwise.
HEALTHCHECK --interval=5s --timeout=5s --start-period=120s CMD ["/usr/local/bin/palisade", "status", "--probe", "ready"]

FROM base AS prebuilt
ARG BINARIES=target/x86_64-unknown-linux-gnu/release
COPY ${BINARIES}/palisade /usr/local/bin/

FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
# Operators' binaries have no byzantine profiles: the feature `byzantine` is off.
RUN cargo build --release --locked --package palisade-cli --no-default-features

FROM base AS palisade
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/target/*-unknown-linux-gnu/release/palisade /usr/local/bin/

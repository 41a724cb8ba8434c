# Builds the files of a release (docs/internals/releasing.md). It neither signs nor publishes them.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Check that the tag names the version in Cargo.toml
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - id: build
        uses: ./.github/actions/ci-run
        with:
          arguments: setup reproduce
          # Nothing that another run has written may get into a release.
          cache: none
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: palisade-${{ github.ref_name }}-x86_64
          path: ${{ steps.build.outputs.target }}/dist
          if-no-files-found: error

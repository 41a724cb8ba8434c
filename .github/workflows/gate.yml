name: Gate

on:
  push:
    branches: ["**"]
  pull_request:

permissions:
  contents: read

# A new commit ends the run for the one before it, except on the default branch, where each gets a result.
concurrency:
  group: gate-${{ github.ref_name == github.event.repository.default_branch && github.sha || github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/ci-run
        with:
          # Every branch can read the default branch's cache. Caches of their own would only evict it.
          cache: ${{ github.ref_name == github.event.repository.default_branch && 'write' || 'read' }}

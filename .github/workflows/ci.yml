# The gate of .ci/run, with one job for each make target. CONTRIBUTING.md describes the tiers.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  tier:
    name: ${{ matrix.target }}
    runs-on: ubuntu-latest
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        target: [lint, apidiff, test, test-e2e, test-sim, test-race, test-sdk, test-clients]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # apidiff and the tier e2e build earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-python@v5
        with:
          # The last one is the default. TiKV's client for Python has a wheel only for the first.
          python-version: |
            3.11
            3.15
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - if: matrix.target == 'test-e2e'
        run: .ci/install
      - run: make tools
      - run: make ${{ matrix.target }} GOTEST="$PWD/.ci/gotest" FLAGS=-count=1 CLIENTS=python

# This workflow passes actionlint, but has never run. See "The GitHub workflow" in docs/hacking.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    # The script installs Debian's packages as root, and its tests create network namespaces and mount file systems.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          # Some steps build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      # The builds of actions/setup-python are for Ubuntu, and need a newer C library than this Debian has.
      - uses: mamba-org/setup-micromamba@v3
      - name: Install Python and GCC
        run: |
          micromamba create -y -q -p /opt/tools -c conda-forge "python=$(cat .python-version)" pip gcc=16 gxx=16
          echo /opt/tools/bin >>"$GITHUB_PATH"
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/cache@v6
        with:
          path: ~/.cache/rumormill
          key: tools-${{ hashFiles('.ci/**', '.python-version', 'tests/requirements.txt') }}
          restore-keys: tools-
      # The checkout belongs to the runner's user, and not to the container's root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run --keep-going

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check advisories

  quick:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      # Tests compare committed files byte by byte.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Add the second loopback address, which macOS lacks
        if: runner.os == 'macOS'
        run: sudo ifconfig lo0 alias 127.0.0.2
      - name: Install Rust
        run: rustup toolchain install 1.100 --profile minimal --no-self-update
      - run: cargo +1.100 quick-portable --locked --no-fail-fast

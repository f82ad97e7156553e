# The long form of the tests, every night: what the gate has no time for.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      hours:
        description: How long
        default: "4"

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: .ci/run all

  search:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: VIVAT_MINUTES=180 .ci/run search

  coverage:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: rustup component add llvm-tools
      # With this variable, .ci/run builds in the checkout and not in its cache.
      - run: CARGO_TARGET_DIR=target .ci/run coverage
      - uses: actions/upload-artifact@v4
        with:
          name: lines-never-run
          path: target/coverage/never-run.txt
          if-no-files-found: error

  kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo build --release --package vivat
      - run: conda create --yes --prefix "$RUNNER_TEMP/tools" --override-channels -c conda-forge micromamba
      - run: sudo env "PATH=$PATH:$RUNNER_TEMP/tools/bin" VIVAT_BINARY=target/release/vivat .ci/run kubernetes

  places:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo build --bin vivat
      - run: conda create --yes --prefix "$RUNNER_TEMP/tools" --override-channels -c conda-forge micromamba
      - run: sudo env "PATH=$PATH:$RUNNER_TEMP/tools/bin" CI=true "VIVAT_BINARY=$PWD/target/debug/vivat" .ci/run places

  cross:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: conda create --yes --prefix "$RUNNER_TEMP/tools" --override-channels -c conda-forge micromamba
      - run: sudo env "PATH=$PATH:$RUNNER_TEMP/tools/bin" .ci/run cross

  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The upgrade tests build the last release from the history.
          fetch-depth: 0
      - run: rustup toolchain install
      - run: cargo install cargo-fuzz --version 0.13.2 --locked
      - run: tests/long "$HOURS"
        env:
          HOURS: ${{ inputs.hours || '4' }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: fuzz-artifacts
          path: fuzz/artifacts
          if-no-files-found: ignore

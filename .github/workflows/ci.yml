# Calls the script that everyone can call: what passes here passes at home.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # rust-toolchain.toml pins the toolchain; rustup is on the image.
      - run: rustup toolchain install
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            ~/.cache/vivat-ci
          # The last path is where .ci/run builds. Each of these files can change how dependencies are built.
          key: gate-${{ runner.os }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
      - run: cargo install cargo-deny --locked
      - run: .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo build --locked --bin vivat
      # The tests of the other crates need Linux: its mounts, FUSE and /proc.
      - run: >-
          cargo test --locked -p vivat-shared -p vivat-core -p vivat-mapreduce
          -p vivat-engine -p vivat-exec -p vivat-programs
      - run: cargo test --locked -p vivat-client --lib host

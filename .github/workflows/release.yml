# Builds what a release offers, and installs each file into an empty place.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Nothing is built for a release until the long steps have passed on its commit.
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: .ci/run all

  # From source: a checkout, a git URL, and the crates.
  source:
    needs: all
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: .ci/install checkout git crates

  # Wheels and packages are linked against an old glibc, and tried with it.
  files:
    needs: all
    strategy:
      matrix:
        include:
          - machine: ubuntu-24.04
            name: x86_64
          - machine: ubuntu-24.04-arm
            name: aarch64
    runs-on: ${{ matrix.machine }}
    container: rust:1.100-bookworm
    timeout-minutes: 90
    steps:
      - run: apt-get update && apt-get install --yes python3-venv
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/install wheel debian
      - uses: actions/upload-artifact@v4
        with:
          name: vivat-${{ matrix.name }}
          path: target/release-files/*

  # The files work on machines that have no tools to build anything.
  empty:
    needs: files
    strategy:
      matrix:
        include:
          - machine: ubuntu-24.04
            name: x86_64
          - machine: ubuntu-24.04-arm
            name: aarch64
    runs-on: ${{ matrix.machine }}
    container: python:3.13-slim-bookworm
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: vivat-${{ matrix.name }}
      - run: echo "long live the job, long live" >words.txt
      - run: |
          python -m venv empty
          empty/bin/pip install ./*.whl
          empty/bin/python -c 'import vivat; print(vivat.files("words.txt").flat_map(str.split).counts().top(3))'
      - run: |
          apt-get update
          apt-get install --yes ./*.deb
          vivat run word-count words.txt

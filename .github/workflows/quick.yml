# Runs the quick tier and the lints on each push and pull request.
name: Quick tests

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: quick-${{ github.ref }}
  cancel-in-progress: true

env:
  # Warnings are errors in CI, and each Rust release adds lints. full.yml and release.yml name the same version.
  RUSTUP_TOOLCHAIN: "1.100.1"

jobs:
  test:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: quick tier, options: "" }
          - { name: Rust lints, options: --part rust-lints }
          - { name: package lints, options: --part package-lints }
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # As root on Debian, xtask installs the browser.
    container:
      image: rust:1-bookworm
      options: --init --shm-size 2g
    steps:
      - uses: actions/checkout@v5
      - run: git config --system --add safe.directory '*'
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: HOME=~root cargo xtask test ${{ matrix.options }}

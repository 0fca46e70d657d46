# Runs every test step at full scale: weekly, on request, and before a release.
name: Full tests

on:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    # As root on Debian, xtask installs the browsers and servers, and runs the tests that need root.
    container:
      image: rust:1-bookworm
      options: --init --shm-size 2g
    env:
      CARGO_INCREMENTAL: "0"
      CARGO_PROFILE_DEV_DEBUG: "false"
    steps:
      - uses: actions/checkout@v5
        with:
          # The `git-install` step clones this checkout.
          fetch-depth: 0
      - run: git config --system --add safe.directory '*'
      - run: rustup component add clippy rustfmt
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: cargo xtask test --full
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: results
          path: |
            target/debug/xtask-cache/results-full
            fuzz/crashes

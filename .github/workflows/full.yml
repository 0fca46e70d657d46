# Runs every test step at full scale, one job for each part: weekly, on request, and before a release.
name: Full tests

on:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

env:
  # Warnings are errors in CI, and each Rust release adds lints. quick.yml and release.yml name the same version.
  RUSTUP_TOOLCHAIN: "1.100.1"

jobs:
  parts:
    runs-on: ubuntu-latest
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - id: list
        run: |
          names=$(cargo xtask test --list-parts)
          echo "names=$names" >> "$GITHUB_OUTPUT"

  test:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # As root on Debian, xtask installs the browsers and servers, and runs the tests that need root.
    container:
      image: rust:1-bookworm
      options: --init --shm-size 2g
    steps:
      - uses: actions/checkout@v5
        with:
          # The `git-install` step clones this checkout.
          fetch-depth: 0
      - run: git config --system --add safe.directory '*'
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # GitHub's home folder belongs to another user, and Firefox refuses to run as root with such a folder.
      - run: HOME=~root cargo xtask test --part ${{ matrix.part }}
      - uses: actions/upload-artifact@v7
        if: failure() && matrix.part == 'fuzz'
        with:
          name: crashes
          path: tests/fuzz/crashes

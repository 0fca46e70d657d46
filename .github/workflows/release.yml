# Builds every release artifact. For a tag, it also tests and publishes them. See docs/internals/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  # Build with the compiler that full.yml tests.
  RUSTUP_TOOLCHAIN: "1.100.1"

jobs:
  check:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Check the owner's names and the tag
        if: github.event_name == 'push'
        run: cargo xtask publish check

  binaries:
    needs: check
    strategy:
      matrix:
        include:
          - { os: ubuntu-24.04, target: x86_64-unknown-linux-gnu }
          - { os: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
          - { os: macos-15-intel, target: x86_64-apple-darwin }
          - { os: macos-latest, target: aarch64-apple-darwin }
          - { os: windows-latest, target: x86_64-pc-windows-msvc }
    runs-on: ${{ matrix.os }}
    env:
      BUILD: cargo build --locked --release --package driftwood-relay --package driftwood-cli --target ${{ matrix.target }}
      PROGRAMS: target/${{ matrix.target }}/release
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install ${{ env.RUSTUP_TOOLCHAIN }} --profile minimal --target ${{ matrix.target }}
      # A binary needs the glibc that it was linked against. AlmaLinux 8 has 2.28, the version that the manual states.
      - name: Build in a container with an old glibc
        if: runner.os == 'Linux'
        run: |
          docker run --rm --volume "$(rustc --print sysroot):/rust:ro" --volume "$PWD:/src" --workdir /src almalinux:8 \
            sh -ec "dnf install -y gcc; export PATH=/rust/bin:\$PATH; $BUILD; $PROGRAMS/driftwood --version; $PROGRAMS/driftwood-relay --version"
      - name: Build
        if: runner.os != 'Linux'
        run: ${{ env.BUILD }}
      - name: Check that the C runtime is linked statically
        if: runner.os == 'Windows'
        shell: bash
        run: |
          for program in driftwood driftwood-relay; do
            test -f "$PROGRAMS/$program.exe"
            if grep -qai 'vcruntime140\.dll' "$PROGRAMS/$program.exe"; then
              echo "::error::$program.exe needs VCRUNTIME140.dll; RUSTFLAGS must not replace the flags in .cargo/config.toml"
              exit 1
            fi
          done
      - name: Start the programs
        shell: bash
        run: |
          "$PROGRAMS/driftwood" --version
          "$PROGRAMS/driftwood-relay" --listen 127.0.0.1:4455 --data "$RUNNER_TEMP/data" &
          curl --fail --retry 30 --retry-delay 1 --retry-all-errors http://127.0.0.1:4455/readyz
          kill $!
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.target }}
          if-no-files-found: error
          path: |
            target/${{ matrix.target }}/release/driftwood${{ runner.os == 'Windows' && '.exe' || '' }}
            target/${{ matrix.target }}/release/driftwood-relay${{ runner.os == 'Windows' && '.exe' || '' }}

  packages:
    needs: binaries
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/download-artifact@v8
        with:
          pattern: "*-*-*"
          path: target/prebuilt
      - run: cargo xtask dist --prebuilt target/prebuilt
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/dist

  # A run that was started by hand skips this job, and therefore all that follow.
  tests:
    if: github.event_name == 'push'
    needs: check
    uses: ./.github/workflows/full.yml

  draft:
    needs: [packages, tests]
    runs-on: ubuntu-latest
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/SHA256SUMS
      - run: |
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --repo "$GITHUB_REPOSITORY" \
            --prerelease=${{ contains(github.ref_name, '-') }} \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}

  # Both publishing jobs resume when they are run again. They build xtask first, so that no build script sees a registry's token.
  npm:
    needs: draft
    runs-on: ubuntu-latest
    environment: release
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Read the token of npm's default registry from the environment
        run: |
          registry=$(npm config get registry)
          npm config set "${registry#*:}:_authToken" '${NODE_AUTH_TOKEN}'
      - run: cargo build --locked --package xtask
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: target/dist
      - run: target/debug/xtask publish npm --provenance
        env:
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}

  crates:
    needs: draft
    runs-on: ubuntu-latest
    environment: release
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo build --locked --package xtask
      - run: target/debug/xtask publish crates
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}

  release:
    needs: [npm, crates]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - run: gh release edit "$GITHUB_REF_NAME" --draft=false --repo "$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}

# Builds every release artifact and, for a tag, attaches them to a draft release. It publishes to no registry.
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
  binaries:
    strategy:
      matrix:
        include:
          - { os: ubuntu-24.04, target: x86_64-unknown-linux-gnu }
          - { os: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
          - { os: macos-latest, target: x86_64-apple-darwin }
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
      - name: Check that the tag matches the version
        if: github.ref_type == 'tag'
        run: test "$GITHUB_REF_NAME" = "v$(jq -r .version wasm/package.json)"
      - uses: actions/download-artifact@v8
        with:
          pattern: "*-*-*"
          path: target/prebuilt
      - run: cargo xtask dist --prebuilt target/prebuilt
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/dist

  tests:
    if: github.ref_type == 'tag'
    uses: ./.github/workflows/full.yml

  draft:
    if: github.ref_type == 'tag'
    needs: [packages, tests]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --repo "$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}

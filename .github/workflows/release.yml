# A tag such as v0.4.0 creates a draft release, which a maintainer publishes. A manual run only builds the files.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install

      - name: Check that the tag matches the version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

      # A binary linked against the runner's newer glibc would not start on RHEL 9, Ubuntu 22.04 or Debian 12.
      - name: Build against glibc 2.34
        run: |
          docker run --rm -v "$PWD:/src" -w /src -v "$(rustc --print sysroot):/rust:ro" \
            -e "RINGLOG_COMMIT=${GITHUB_SHA:0:12}" almalinux:9 \
            sh -c 'dnf install -y gcc gcc-c++ make && PATH=/rust/bin:$PATH cargo build --release --locked -p ringlog'
          sudo chown -R "$USER" target
      - run: packaging/archive target/release/ringlog dist

      - run: cargo install --debug --locked cargo-deb@3.8.0
      - run: cargo deb -p ringlog --no-build --output dist/
      - run: sudo packaging/check dist/ringlog_*.deb

      - uses: actions/upload-artifact@v6
        with:
          name: ringlog-${{ runner.arch }}
          path: dist/
          if-no-files-found: error

  # The only job with write access runs no code from the repository or its dependencies.
  draft:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - run: sha256sum ringlog* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes ringlog* SHA256SUMS
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}

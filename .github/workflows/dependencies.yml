name: Dependencies

on:
  push:
    branches: [main]
  pull_request:
    paths: ["**/Cargo.toml", Cargo.lock, deny.toml, .github/workflows/dependencies.yml]
  # A new advisory can affect unchanged dependencies.
  schedule:
    - cron: "17 5 * * 1"

permissions:
  contents: read

jobs:
  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo install --debug --locked cargo-deny --version '^0.19'
      - run: cargo deny --workspace --locked check

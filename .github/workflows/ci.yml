name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
    inputs:
      full:
        description: Run the slow suites whole
        type: boolean

permissions:
  contents: read

# A push to a pull request cancels its previous run. Every push to main is checked.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  run:
    # Not in a container, because the tests need io_uring, loop devices, FUSE, cgroups and namespaces.
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.full && 240 || 90 }}
    steps:
      - uses: actions/checkout@v5
        with:
          # .ci/lint-scripts compares with an earlier release.
          fetch-depth: 0
          persist-credentials: false

      - name: Free disk space for the builds and the brokers' data
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet /opt/hostedtoolcache/CodeQL

      - name: Let unprivileged test users create namespaces and reach the checkout
        run: |
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
          chmod o+x "$HOME"

      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: rustup toolchain install

      - name: Run the checks as root
        env:
          FULL: ${{ inputs.full && 'yes' || '' }}
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$(rustup show home)" .ci/run ${FULL:+--full}

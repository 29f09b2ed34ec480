# Runs one stage of .ci/run for the other workflows.
name: stage

on:
  workflow_call:
    inputs:
      stage:
        description: lab or release. Without it, the gate runs.
        type: string
        default: ""

permissions:
  contents: read

env:
  # Warnings are errors, and each new clippy has new ones.
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  run:
    name: ${{ inputs.stage || 'gate' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The stages need root on Debian 12. The tests create namespaces, control groups and loop devices, and
    # wait until orphans have been reaped, which is the job of --init.
    container:
      image: rust:1-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # Earlier releases are built from their commits.
          fetch-depth: 0
      # The checkout belongs to the runner's user, not to root.
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      # A cache is saved only if the job succeeds and the key is new (README of actions/cache). A checkout gives
      # quorate's own files a new time, so only the dependencies and the earlier releases are reused.
      - uses: actions/cache@v5
        with:
          key: >-
            ${{ inputs.stage || 'gate' }}-${{ env.RUSTUP_TOOLCHAIN }}-${{
            hashFiles('Cargo.lock', 'Cargo.toml', 'tests/tools/lab/previous-release') }}
          restore-keys: ${{ inputs.stage || 'gate' }}-${{ env.RUSTUP_TOOLCHAIN }}-
          path: |
            /usr/local/cargo/registry
            ~/.cache/quorate-ci
            target/check
            target/debug
            target/static
      - run: .ci/run ${{ inputs.stage }}

# The checks that take too long for each change.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  # The workflow `release` calls this one.
  workflow_call:

permissions:
  contents: read

jobs:
  stages:
    strategy:
      fail-fast: false
      matrix:
        stage: [lab, release]
    uses: ./.github/workflows/stage.yml
    with:
      stage: ${{ matrix.stage }}

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: The commands of the README, with the rust-version of Cargo.toml
        run: |
          export RUSTUP_TOOLCHAIN
          RUSTUP_TOOLCHAIN=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
          cargo run --locked -- demo --once
          cargo test --locked
          cargo test --locked --test lab --no-run
          cargo install --locked --path .

  # An advisory may appear without a commit.
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      # The newest cargo-deny may need the newest compiler.
      RUSTUP_TOOLCHAIN: stable
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: cargo install cargo-deny --locked
      - run: cargo deny check advisories

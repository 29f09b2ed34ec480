name: check

on:
  push:
    branches: [main]
  pull_request:
  # An advisory may appear without a commit.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

jobs:
  quick:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Formatting, clippy, rustdoc and cargo test
        run: .ci/run --quick

  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo install cargo-deny --locked
      - run: cargo deny check advisories licenses bans sources

# Builds the packages for all processors. A tag also runs all stages of .ci/run, and attaches the packages to a
# draft release if they pass.
name: release

on:
  push:
    tags: ["v*"]
  # A broken build should show before the day of a release.
  schedule:
    - cron: "43 4 * * 1"
  workflow_dispatch:

permissions: {}

env:
  # Only the same compiler gives the same bytes.
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  # The build runs the code of dependencies, so it gets no permission to publish or to sign.
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {target: x86_64-unknown-linux-musl, runner: ubuntu-24.04}
          # This image has rustup too (actions/runner-images, Ubuntu2404-Arm64-Readme.md).
          - {target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm}
          - {target: arm-unknown-linux-musleabihf, runner: ubuntu-24.04}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      TARGET: ${{ matrix.target }}
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install --yes binutils ca-certificates musl-tools tzdata
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target "$TARGET"
      - name: Install the tools for 32-bit ARM
        if: startsWith(matrix.target, 'arm-')
        run: |
          sudo apt-get install --yes qemu-user-static
          python3 -m pip install --target "$RUNNER_TEMP/zig" ziglang==0.14.1
          echo "$RUNNER_TEMP/zig/ziglang" >>"$GITHUB_PATH"
      - name: Build the packages twice, and compare them
        run: contrib/release --twice --target "$TARGET"
      - name: Three nodes elect a master, and replace it
        if: ${{ !startsWith(matrix.target, 'arm-') }}
        run: target/static/"$TARGET"/release/quorate demo --once
      - name: Check that the tag names this version
        if: github.ref_type == 'tag'
        run: ls target/dist/quorate-"${GITHUB_REF_NAME#v}"-*-linux.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.target }}
          path: target/dist
          if-no-files-found: error

  gate:
    if: github.ref_type == 'tag'
    permissions:
      contents: read
    uses: ./.github/workflows/stage.yml

  nightly:
    if: github.ref_type == 'tag'
    permissions:
      contents: read
    uses: ./.github/workflows/nightly.yml

  publish:
    if: github.ref_type == 'tag'
    needs: [build, gate, nightly]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    # The last two are what an attestation needs (README of actions/attest, "Usage").
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      # Each artifact gets a folder with its name (README of actions/download-artifact, "Download All Artifacts").
      - uses: actions/download-artifact@v8
        with:
          path: targets
      - name: Collect the files of all targets
        run: |
          for folder in targets/*; do cp --recursive "$folder"/. .; done
          sort --unique targets/*/SHA256SUMS | sort --key 2 >SHA256SUMS
      - uses: actions/attest-build-provenance@v4
        with:
          subject-checksums: SHA256SUMS
      - name: Attach the files to a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          mapfile -t files < <(cut --characters 67- SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "quorate ${GITHUB_REF_NAME#v}" \
            --notes "CHANGELOG.md lists the required steps and the changes." SHA256SUMS "${files[@]}"

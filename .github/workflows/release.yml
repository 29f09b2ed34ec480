# The packages for x86_64. Those for ARM are built by hand: see contrib/doc/internals/build.md.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  # The build runs the code of dependencies, so it gets no permission to publish or to sign.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install --yes binutils ca-certificates musl-tools tzdata
          rustup target add x86_64-unknown-linux-musl
      - name: Build the packages twice, and compare them
        run: contrib/release --twice
      - name: Check that the tag names this version
        run: test -f "target/dist/quorate-${GITHUB_REF_NAME#v}-x86_64-linux.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    # The last two are what an attestation needs (README of actions/attest, "Usage").
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
      - uses: actions/attest-build-provenance@v2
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
            --notes "CHANGELOG.md lists the highlights and the required steps." SHA256SUMS "${files[@]}"

# Has not run on GitHub yet. It builds and attests the artefacts, but creates no release.
# The attestations of a public repository are public. A private one needs GitHub Enterprise Cloud for them.
name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  release:
    runs-on: ubuntu-latest
    container: {image: "rust:1.100-bookworm", options: --privileged}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/languages
      - run: git config --global --add safe.directory "$PWD"
      # The static binary contains this glibc.
      - run: apt-get update && apt-get install -y libc6-dev
      - run: TEST_FULL=yes tests/install --install
      - run: packaging/release
      - uses: actions/upload-artifact@v6
        with: {name: release, path: target/dist-release}

  # A job of its own, so that no build script can obtain the signing token.
  attest:
    needs: release
    runs-on: ubuntu-latest
    permissions: {contents: read, id-token: write, attestations: write, artifact-metadata: write}
    steps:
      - uses: actions/download-artifact@v7
        with: {name: release}
      - run: sha256sum --check SHA256SUMS
      - uses: actions/attest@v4
        with: {subject-checksums: SHA256SUMS}

# Has not run on GitHub yet. It builds the artefacts and publishes nothing.
name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  release:
    runs-on: ubuntu-latest
    container: {image: "rust:1.95-bookworm", options: --privileged}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v3
      - run: git config --global --add safe.directory "$PWD"
      - run: TEST_FULL=yes tests/install --install
      - run: packaging/release
      - uses: actions/upload-artifact@v6
        with: {name: release, path: target/dist-release}

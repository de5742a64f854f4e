# Has not run on GitHub yet. The tests assume Debian 12 and root; some create namespaces.
name: CI
on: [push, pull_request]
permissions: {contents: read}
jobs:
  test:
    runs-on: ubuntu-latest
    container: {image: "rust:1.100-bookworm", options: --privileged --shm-size=4g}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0}
      - uses: ./.github/actions/languages
      - run: git config --global --add safe.directory "$PWD" && rustup component add clippy rustfmt
      - run: .ci/run
      - uses: actions/upload-artifact@v6
        if: failure()
        with: {name: logs, path: target/test-logs}

# Has not run on GitHub yet. Each part of `./test --full` is a job, so that none reaches the time limit or disturbs another.
name: Nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  advisories:
    runs-on: ubuntu-latest
    container: "rust:1.100-bookworm"
    steps:
      - uses: actions/checkout@v6
      - run: cargo install --locked --debug cargo-deny
      - run: cargo deny --locked --workspace check advisories

  list:
    runs-on: ubuntu-latest
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: |
          parts=$(awk '$2 != "quick" { print $1 }' <(./test --list) | jq -cnR '[inputs]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  full:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-latest
    # With cgroup v2, only the real root may both hold processes and pass controllers to its
    # children. The Docker engine of the part `docker` therefore needs the runner's hierarchy.
    container: {image: "rust:1.100-bookworm", options: --privileged --cgroupns=host --shm-size=4g}
    timeout-minutes: 300
    env: {CARGO_INCREMENTAL: "0", CARGO_PROFILE_DEV_DEBUG: none}
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0}
      - uses: ./.github/actions/languages
      - uses: actions/cache@v5
        with:
          path: target/semver/bin
          key: semver-${{ hashFiles('tests/install') }}
      - run: git config --global --add safe.directory "$PWD" && rustup component add clippy rustfmt
      - run: ./test --full --only ${{ matrix.part }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs-${{ matrix.part }}
          path: target/test-logs

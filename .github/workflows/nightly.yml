name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

# Each run continues the record of the one before.
concurrency: nightly

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    permissions:
      contents: read
      actions: read
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrades build released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Install what the suites need, because a skip fails the run
        run: |
          sudo apt-get update
          sudo apt-get install --yes kcat lintian musl-tools nftables prometheus valgrind \
            gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
          rustup toolchain install
          rustup target add x86_64-unknown-linux-musl aarch64-unknown-linux-gnu aarch64-apple-darwin x86_64-pc-windows-msvc
          micromamba create --yes --prefix "$RUNNER_TEMP/linters" --channel conda-forge actionlint cargo-deny
          sudo ln --symbolic "$RUNNER_TEMP"/linters/bin/{actionlint,cargo-deny} /usr/local/bin
      # The record is an artifact, because the builds would push it out of the cache.
      - name: Fetch the record of results
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          last=$(gh api "repos/$GITHUB_REPOSITORY/actions/artifacts?name=results" --jq '
            [.artifacts[] | select(.expired | not) | .workflow_run | select(.head_repository_id == .repository_id).id]
            | max // empty')
          [ -z "$last" ] || gh run download "$last" --name results --dir /var/tmp/corelog-ci/results
          rm --force /var/tmp/corelog-ci/results/*.log
      - uses: ./.github/actions/suites
        timeout-minutes: 330
        with:
          command: .ci/nightly --minutes 240
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: results
          path: /var/tmp/corelog-ci/results
          overwrite: true
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: fuzz-failures
          path: /var/tmp/corelog-ci/fuzz/runs/*/*-*
          if-no-files-found: ignore
          overwrite: true

  # Every night, because an advisory can appear without any commit.
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check advisories

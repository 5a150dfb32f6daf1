name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # Released commits are what the interfaces are compared with.
          fetch-depth: 0
          persist-credentials: false
      - name: Install what optional suites need
        run: |
          sudo apt-get update
          sudo apt-get install --yes kcat
      - uses: ./.github/actions/suites
        with:
          command: .ci/run

  docker:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install kcat
        run: |
          sudo apt-get update
          sudo apt-get install --yes kcat
      - name: Build the image from source
        run: tools/packaging/build.sh docker
      - name: Run the image and compose.yaml
        run: tools/packaging/check_docker.sh
      - uses: ./.github/actions/languages
      - name: Start the image with Testcontainers
        run: |
          tools/packaging/testcontainers/run.sh install "$RUNNER_TEMP/testcontainers"
          tools/packaging/testcontainers/run.sh check "$RUNNER_TEMP/testcontainers"

  licences:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check licenses sources bans

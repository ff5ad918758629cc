name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        sections:
          - test,test-all,soak
          - lint-sources,lint-binaries,sdk-lint,build-nocgo
          - e2e-short
          - sdk-test,console-test,chart-test
          - dist,dist-test,two-releases-short,test-newest-rocksdb
    uses: ./.github/workflows/make.yml
    with:
      arguments: ci SECTIONS=${{ matrix.sections }}

  # The store's tests, its static link, and the race detector, for which Arm's weaker ordering of memory is the harder case.
  arm:
    strategy:
      fail-fast: false
      matrix:
        targets: [test-newest-rocksdb dist-test, race-short]
    uses: ./.github/workflows/make.yml
    with:
      runner: ubuntu-24.04-arm
      arguments: ${{ matrix.targets }}

  image:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make image

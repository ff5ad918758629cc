# Runs the steps of .ci/release-steps at their full size.
name: Long checks

on:
  schedule:
    - cron: "43 1 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency: long-${{ github.ref }}

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      hosted: ${{ steps.list.outputs.hosted }}
      large: ${{ steps.list.outputs.large }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: make scheduled-steps >>"$GITHUB_OUTPUT"

  hosted:
    needs: list
    strategy:
      fail-fast: false
      max-parallel: 8 # leaves runners for pull requests
      matrix:
        step: ${{ fromJSON(needs.list.outputs.hosted) }}
    uses: ./.github/workflows/make.yml
    with:
      arguments: long-check RELEASE_STEPS=${{ matrix.step }}
      minutes: 360
      artifact: ${{ matrix.step }}
      keep: |
        .cache/steps
        .cache/flakes/failures
        bench
        **/testdata/fuzz

  # These steps run only if the repository's variable LARGE_RUNNER has the label of a machine with
  # Debian 12, Go, micromamba and 80 GB of free disk, whose runner is root.
  large:
    needs: list
    if: vars.LARGE_RUNNER != ''
    runs-on: ${{ vars.LARGE_RUNNER }}
    timeout-minutes: 1440
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: make deps-runner long-check RELEASE_STEPS="$STEPS"
        env:
          STEPS: ${{ needs.list.outputs.large }}

# The other workflows call this one to run make as root on Debian 12, which the tests and packages expect.
# None of the workflows has run yet (docs/internals/releasing.md).
name: make

on:
  workflow_call:
    inputs:
      arguments:
        description: The targets and variables for make.
        type: string
        required: true
      runner:
        description: The label of the machine.
        type: string
        default: ubuntu-24.04
      minutes:
        description: The time limit. GitHub's own runners allow at most 360.
        type: number
        default: 90
      artifact:
        description: The name under which the files in "keep" are uploaded, also after a failure.
        type: string
      keep:
        description: The paths to upload, one on each line.
        type: string

permissions:
  contents: read

jobs:
  make:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: golang:1.27-bookworm
      # Tests create namespaces, mount FUSE, leave killed processes to init, and keep Raft logs in /dev/shm.
      options: --privileged --init --shm-size 8g
      volumes: [/tmp]
    env:
      # The checkout belongs to the runner's user, so git would refuse to read it as root.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the checks of compatibility build the last release
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
      - run: make deps-runner
      - name: make ${{ inputs.arguments }}
        run: |
          # shellcheck disable=SC2086 # one word per argument
          make $ARGUMENTS
        env:
          ARGUMENTS: ${{ inputs.arguments }}
      - if: ${{ !cancelled() && inputs.artifact }}
        uses: actions/upload-artifact@v7
        with:
          name: ${{ inputs.artifact }}
          path: ${{ inputs.keep }}
          include-hidden-files: true
          overwrite: true

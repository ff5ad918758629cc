# This check is apart from CI, because a new advisory can fail it without any change to the code.
name: Vulnerabilities

on:
  schedule:
    - cron: "17 4 * * *"
  pull_request:
    paths: [go.mod, go.sum]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  vulncheck:
    uses: ./.github/workflows/make.yml
    with:
      arguments: vulncheck

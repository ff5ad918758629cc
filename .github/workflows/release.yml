# Builds and publishes the release of a tag. docs/internals/releasing.md has the procedure.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  tag:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make tag-check TAG="$GITHUB_REF_NAME"

  ci:
    needs: tag
    uses: ./.github/workflows/make.yml
    with:
      arguments: ci

  files:
    needs: tag
    uses: ./.github/workflows/make.yml
    with:
      arguments: vulncheck release dist-test IMAGE=ghcr.io/${{ github.repository }}
      artifact: dist
      keep: dist

  publish:
    needs: [ci, files]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    environment: release
    permissions:
      contents: write # for the release
      packages: write # for the image
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: make publish IMAGE="ghcr.io/$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}

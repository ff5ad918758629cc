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
    strategy:
      matrix:
        include:
          - {runner: ubuntu-24.04, keep: dist}
          - {runner: ubuntu-24.04-arm, keep: dist/*arm64*}
    uses: ./.github/workflows/make.yml
    with:
      runner: ${{ matrix.runner }}
      arguments: vulncheck release test-newest-rocksdb dist-test IMAGE=ghcr.io/${{ github.repository }}
      artifact: files-${{ matrix.runner }}
      keep: ${{ matrix.keep }}

  image:
    needs: files
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: files-${{ matrix.runner }}
          path: dist
      - run: make release-image IMAGE="ghcr.io/$GITHUB_REPOSITORY"
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.runner }}
          path: dist/*.image.tar
          overwrite: true

  publish:
    needs: [ci, image]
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
          merge-multiple: true
          path: dist
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: make publish IMAGE="ghcr.io/$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}

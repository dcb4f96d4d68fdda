# Builds and tests the artefacts. For a tag, it also publishes a release.
# See "Building and releasing" in docs/CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    name: Build for ${{ matrix.architecture }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - architecture: amd64
            runner: ubuntu-24.04
            tests: Tests/Deployment
          # The other tests need User-Mode Linux or tools that are pinned for amd64.
          - architecture: arm64
            runner: ubuntu-24.04-arm
            tests: Tests/Deployment/test_package.py
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 360
    container:
      # A newer distribution would raise the glibc version that the programs need.
      image: swift:6.3.1-bookworm
      # The tests create namespaces, keep overlays in /tmp, and keep guests' memory in /dev/shm.
      options: --privileged --init --volume /tmp --tmpfs /dev/shm:exec
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
      - name: Check that the tag matches programVersion
        if: github.ref_type == 'tag'
        run: |
          grep -F "programVersion = \"${GITHUB_REF_NAME#v}\"" \
            Sources/Base/Support/ProgramVersion.swift
      - name: Build
        env:
          P2PNFS_MAINTAINER: ${{ vars.P2PNFS_MAINTAINER }}
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          Tools/package
      - name: Test
        env:
          TESTS: ${{ matrix.tests }}
        run: |
          P2PNFS_DIST=dist P2PNFS_DEB=$(echo dist/*.deb) \
            Tools/test-deployment --binaries .build/release "$TESTS"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: dist
          compression-level: 0
          if-no-files-found: error

  release:
    name: Publish the release
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
      - name: Merge and verify the checksums
        run: |
          mkdir dist
          cp amd64/* dist
          cp arm64/* dist
          sort --unique {amd64,arm64}/SHA256SUMS >dist/SHA256SUMS
          cd dist
          sha256sum --check SHA256SUMS
      - name: Take the notes from the changelog
        run: |
          docs=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { found = $2 == version; next } found' \
            docs/CHANGELOG.md | sed -E "s|\]\(([^):]+)\)|]($docs/\1)|g" >notes.md
          test -s notes.md
      - name: Upload
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag \
            --title "p2pnfs ${GITHUB_REF_NAME#v}" --notes-file notes.md

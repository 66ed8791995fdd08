# ci.yml explains the steps that prepare the clone.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions: {}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: golang:1.26-bookworm
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: chown -R root:root .
      - name: The tag must match the first heading of CHANGELOG.md
        run: test "v$(cluster/deploy/release version)" = "$GITHUB_REF_NAME"
      - run: .ci/install
      - run: make release
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: bin/release
          if-no-files-found: error

  # Only this job may write, and it runs no code from the repository or its dependencies.
  upload:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: release
      - run: gh release create "$GITHUB_REF_NAME" release/* --draft --verify-tag --title "$GITHUB_REF_NAME" --notes "See CHANGELOG.md."
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}

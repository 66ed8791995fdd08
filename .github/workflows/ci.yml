# "What CI checks" in CONTRIBUTING.md explains the container.
name: CI

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: golang:1.26-bookworm
      # Tests kill process trees, so an init must reap the orphans. They also trace nodes, read their
      # timer slack, and install the Debian package in namespaces, which an ordinary container forbids.
      options: --init --privileged --shm-size 1g
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The tests of upgrades build earlier releases.
          persist-credentials: false
      # Git rejects another user's clone. safe.directory isn't enough, because some tests ignore git's settings.
      - run: chown -R root:root .
      - run: .ci/run

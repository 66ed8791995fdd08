# "What CI checks" in CONTRIBUTING.md explains the container.
name: CI

# A branch is checked through its pull request, so each change runs once.
on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event.pull_request.head.repo.full_name || github.repository }}-${{ github.head_ref || github.ref_name }}
  cancel-in-progress: ${{ github.event_name != 'push' }}

jobs:
  run:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [test, long, race, checks]
        # These trace nodes, read their timer slack, and use namespaces, which an ordinary container forbids.
        include:
          - { part: test, rights: --privileged }
          - { part: long, rights: --privileged }
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: golang:1.26-bookworm
      # Tests kill process trees, so an init must reap the orphans.
      # The Makefile only uses /dev/shm if it has 4 GB free and allows executables, which Docker's own doesn't.
      options: --init --tmpfs /dev/shm:rw,exec,size=5g ${{ matrix.rights }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The tests of upgrades build earlier releases.
          persist-credentials: false
      # Git rejects another user's clone. safe.directory isn't enough, because some tests ignore git's settings.
      - run: chown -R root:root .
      - uses: actions/cache@v5
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
            ~/.cache/golangci-lint
          # A cache is only saved under a new key, so the key includes the commit.
          key: go-${{ matrix.part }}-${{ hashFiles('**/go.sum', 'Makefile') }}-${{ github.sha }}
          restore-keys: |
            go-${{ matrix.part }}-${{ hashFiles('**/go.sum', 'Makefile') }}-
            go-${{ matrix.part }}-
      - run: .ci/run ${{ matrix.part }}

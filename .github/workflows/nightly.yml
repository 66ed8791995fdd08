# ci.yml explains the steps that prepare the clone.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.26-bookworm
      options: --init --tmpfs /dev/shm:rw,exec,size=5g --privileged
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: chown -R root:root .
      - run: .ci/run full

  make:
    strategy:
      fail-fast: false
      matrix:
        target: [simulate, simulate-bugs, chaos, fuzz, vulncheck, test-releases, race-all]
        include:
          - { target: simulate, arguments: MINUTES=60 }
          # strace attaches to running nodes to make their disks slow or fail.
          - { target: chaos, rights: --cap-add SYS_PTRACE }
          - { target: test-releases, rights: --privileged }
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.26-bookworm
      # The Makefile only uses /dev/shm if it has 4 GB free and allows executables, which Docker's own doesn't.
      options: --init --tmpfs /dev/shm:rw,exec,size=5g ${{ matrix.rights }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: chown -R root:root .
      - run: .ci/install
        if: matrix.target != 'simulate' && matrix.target != 'simulate-bugs' && matrix.target != 'fuzz' && matrix.target != 'vulncheck'
      - run: make ${{ matrix.target }} ${{ matrix.arguments }}
      - name: Keep the nodes' output and data, or the input that failed
        if: failure() && (matrix.target == 'simulate' || matrix.target == 'chaos' || matrix.target == 'fuzz')
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.target }}
          path: >-
            ${{ matrix.target == 'simulate' && '/dev/shm/oncelog-*' ||
            matrix.target == 'chaos' && '/tmp/oncelog-TestNemesis*' || '**/testdata/fuzz' }}
          retention-days: 14

  # Users get a new Go before go.mod does. docs/go.md has the remedy.
  newest:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: golang:latest
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: chown -R root:root .
      - run: make build

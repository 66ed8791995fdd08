version: "2"

run:
  build-tags: [long, oncelog_invariants]

linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo
    - funlen
    - godot
    - govet
    - ineffassign
    - misspell
    - noctx
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - testifylint
    - unconvert
    - unparam
    - unused
    - usetesting
  settings:
    depguard:
      # These rules hold the picture in docs/architecture.md. An entry is a prefix unless it ends with $,
      # so "oncelog/" means every package but the vocabulary, and "allow" lists the exceptions.
      # depguard matches absolute paths, and silently skips a rule whose files match nothing. After
      # you change a rule, check that it rejects a wrong import.
      rules:
        vocabulary:
          list-mode: strict
          files: ["${config-path}/*.go", "!$test"]
          allow: ["$gostd"]
          deny:
            - {pkg: net/http, desc: "the vocabulary knows no HTTP"}
        state-machine:
          list-mode: lax
          files: ["${config-path}/raftfsm/**.go", "!$test"]
          allow:
            - github.com/oncelog/oncelog/internal/durable
            - github.com/oncelog/oncelog/internal/invariant
            - github.com/oncelog/oncelog/internal/patience
            - github.com/oncelog/oncelog/raftfsm
          deny:
            - {pkg: github.com/oncelog/oncelog/, desc: "the state machine stands only on the vocabulary"}
            - {pkg: net/http, desc: "the state machine knows no HTTP"}
        store:
          files: ["${config-path}/raftfsm/*/**.go", "!$test"]
          deny:
            - {pkg: github.com/hashicorp, desc: "only raftfsm itself knows Raft"}
        replicas:
          files:
            - "${config-path}/raftfsm/**.go"
            - "!${config-path}/raftfsm/query/*.go"
            - "!${config-path}/raftfsm/internal/eval/forget.go"
            - "!$test"
          deny:
            - {pkg: github.com/oncelog/oncelog/raftfsm/query, desc: "it changes between versions; use internal/eval"}
            - {pkg: github.com/oncelog/oncelog/raftfsm/internal/habit, desc: "advice changes between versions"}
        query:
          files: ["${config-path}/raftfsm/query/**.go", "${config-path}/raftfsm/internal/**.go", "!$test"]
          deny:
            - {pkg: github.com/oncelog/oncelog/raftfsm/store, desc: "clients check queries, and know no store"}
            - {pkg: github.com/cockroachdb, desc: "clients check queries, and know no store"}
        gossip:
          files: ["${config-path}/gossip/**.go", "!$test"]
          deny:
            - {pkg: github.com/oncelog/oncelog/, desc: "gossip stands only on the vocabulary"}
            - {pkg: net/http, desc: "gossip knows no HTTP"}
        parts:
          list-mode: lax
          files: ["${config-path}/node/*/**.go", "!$test"]
          allow:
            - github.com/oncelog/oncelog/httpapi/access
            - github.com/oncelog/oncelog/httpapi/wire
            - github.com/oncelog/oncelog/internal/durable
            - github.com/oncelog/oncelog/internal/english
            - github.com/oncelog/oncelog/internal/health
            - github.com/oncelog/oncelog/internal/invariant
            - github.com/oncelog/oncelog/internal/loglimit
            - github.com/oncelog/oncelog/internal/pin
            - github.com/oncelog/oncelog/internal/ruleset
            - github.com/oncelog/oncelog/internal/shellwords
            - github.com/oncelog/oncelog/internal/sleep
            - github.com/oncelog/oncelog/internal/textfile
          deny:
            - {pkg: github.com/oncelog/oncelog/cluster, desc: "the parts are below the node"}
            - {pkg: github.com/oncelog/oncelog/internal/, desc: "a part only needs the listed helpers"}
            - {pkg: github.com/oncelog/oncelog/httpapi, desc: "only the node itself has an API"}
            - {pkg: github.com/oncelog/oncelog/loadgen, desc: "the parts are below the node"}
        parts-without-http:
          files: ["${config-path}/node/*/**.go", "!${config-path}/node/internal/metrics/*.go", "!${config-path}/node/place/s3/**.go", "!$test"]
          deny:
            - {pkg: net/http, desc: "only the node itself has an API"}
        api:
          list-mode: lax
          files: ["${config-path}/httpapi/**.go", "!$test"]
          allow:
            - github.com/oncelog/oncelog/httpapi
            - github.com/oncelog/oncelog/internal/english
            - github.com/oncelog/oncelog/internal/loglimit
            - github.com/oncelog/oncelog/internal/lostreply
            - github.com/oncelog/oncelog/internal/pin
            - github.com/oncelog/oncelog/internal/patience
            - github.com/oncelog/oncelog/internal/sleep
            - github.com/oncelog/oncelog/internal/textfile
            - github.com/oncelog/oncelog/raftfsm/query
          deny:
            - {pkg: github.com/oncelog/oncelog/, desc: "the node imports the API, not the other way around"}
            - {pkg: github.com/cockroachdb, desc: "the API knows no store"}
            - {pkg: github.com/hashicorp, desc: "the API knows neither Raft nor gossip"}
        node:
          files: ["${config-path}/node/*.go", "!$test"]
          deny:
            - {pkg: github.com/oncelog/oncelog/cluster, desc: "clusters are made of nodes"}
            - {pkg: github.com/oncelog/oncelog/loadgen, desc: "clusters and their load are above the node"}
        node-without-client:
          files: ["${config-path}/node/*.go", "!${config-path}/node/embedded.go", "!$test"]
          deny:
            - {pkg: github.com/oncelog/oncelog/httpapi/client, desc: "a node calls its parts, not an API"}
        clients:
          list-mode: lax
          files:
            - "${config-path}/cmd/oncelog/internal/**.go"
            - "!${config-path}/cmd/oncelog/internal/cli/*.go"
            - "!${config-path}/cmd/oncelog/internal/clitest/*.go"
            - "!${config-path}/cmd/oncelog/internal/command/**.go"
            - "!${config-path}/cmd/oncelog/internal/definitions/*.go"
            - "!${config-path}/cmd/oncelog/internal/demo/*.go"
            - "!${config-path}/cmd/oncelog/internal/preview/*.go"
            - "!${config-path}/cmd/oncelog/internal/settings/*.go"
            - "${config-path}/docs/examples/**.go"
            - "!${config-path}/docs/examples/embedded/*.go"
            - "${config-path}/loadgen/*.go"
            - "!$test"
          allow:
            - github.com/oncelog/oncelog/cmd/oncelog/internal
            - github.com/oncelog/oncelog/httpapi
            - github.com/oncelog/oncelog/internal/durable
            - github.com/oncelog/oncelog/internal/english
            - github.com/oncelog/oncelog/internal/shellwords
            - github.com/oncelog/oncelog/internal/sleep
            - github.com/oncelog/oncelog/internal/textfile
            - github.com/oncelog/oncelog/raftfsm/query
          deny:
            - {pkg: github.com/oncelog/oncelog/, desc: "clients know only the API"}
            - {pkg: github.com/cockroachdb, desc: "clients know no store"}
            - {pkg: github.com/hashicorp, desc: "clients know neither Raft nor gossip"}
        # Commands are clients too, unless they run nodes or read their files. They share a few helpers with the node.
        client-commands:
          list-mode: lax
          files:
            - "${config-path}/cmd/oncelog/internal/cli/*.go"
            - "${config-path}/cmd/oncelog/internal/command/**.go"
            - "${config-path}/cmd/oncelog/internal/definitions/*.go"
            - "${config-path}/cmd/oncelog/internal/preview/*.go"
            - "!${config-path}/cmd/oncelog/internal/command/backup/*.go"
            - "!${config-path}/cmd/oncelog/internal/command/cluster/*.go"
            - "!${config-path}/cmd/oncelog/internal/command/measure/*.go"
            - "!${config-path}/cmd/oncelog/internal/command/serve/*.go"
            - "!$test"
          allow:
            - github.com/oncelog/oncelog/cmd/oncelog/internal
            - github.com/oncelog/oncelog/httpapi
            - github.com/oncelog/oncelog/internal/english
            - github.com/oncelog/oncelog/internal/health
            - github.com/oncelog/oncelog/internal/ruleset
            - github.com/oncelog/oncelog/internal/shellwords
            - github.com/oncelog/oncelog/internal/sleep
            - github.com/oncelog/oncelog/internal/textfile
            - github.com/oncelog/oncelog/node/schema
            - github.com/oncelog/oncelog/node/security
            - github.com/oncelog/oncelog/raftfsm/meter
            - github.com/oncelog/oncelog/raftfsm/query
          deny:
            - {pkg: github.com/oncelog/oncelog/, desc: "clients know only the API"}
            - {pkg: github.com/cockroachdb, desc: "clients know no store"}
            - {pkg: github.com/hashicorp, desc: "clients know neither Raft nor gossip"}
        # Clients and the state machine import these helpers, so they must not bring in a node.
        helpers:
          list-mode: lax
          files:
            - "${config-path}/internal/**.go"
            - "!${config-path}/internal/bench/*.go"
            - "!${config-path}/internal/testkit/**.go"
            - "!$test"
          allow:
            - github.com/oncelog/oncelog/httpapi/wire
            - github.com/oncelog/oncelog/internal/english
            - github.com/oncelog/oncelog/node/schema
            - github.com/oncelog/oncelog/raftfsm/query
          deny:
            - {pkg: github.com/oncelog/oncelog/, desc: "clients import these helpers"}
            - {pkg: github.com/cockroachdb, desc: "clients know no store"}
            - {pkg: github.com/hashicorp, desc: "clients know neither Raft nor gossip"}
        testkit:
          files:
            - "${config-path}/**.go"
            - "!${config-path}/cluster/internal/**.go"
            - "!${config-path}/cmd/oncelog/internal/clitest/*.go"
            - "!${config-path}/internal/testkit/**.go"
            - "!$test"
          deny:
            - {pkg: github.com/oncelog/oncelog/internal/testkit, desc: "the product doesn't contain the tests' helpers"}
        measuring:
          files: ["${config-path}/internal/bench/*.go", "${config-path}/cmd/oncelog/internal/demo/*.go", "!$test"]
          deny:
            - {pkg: github.com/oncelog/oncelog/node, desc: "what is measured is what users see"}
    exhaustive:
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until)$
          msg: "time rides in the log entry: replicas must not ask a clock"
        - pattern: ^(math/)?rand(/v2)?\.
          msg: "chance rides in the log entry: replicas must not draw lots"
        - pattern: ^os\.(Getenv|LookupEnv|Environ)$
          msg: "replicas must not depend on their environment"
        - pattern: ^eval\.(Doubt|CheckExactNumbers|MeterPlan\.SelectToForget)$
          msg: "advice changes between versions: replicas must not depend on it"
        - pattern: ^(pebble|livedb)\.(DB|Batch|Writer|Open)$
          msg: "readers must not write: they get the database as a view.DB"
        - pattern: ^fmt\.Print(|f|ln)$
          msg: "only cmd speaks to standard output"
    funlen:
      lines: 90
      statements: 65
      ignore-comments: true
    godot:
      scope: toplevel
    misspell:
      # Tests of the warnings about schemas need this mistake.
      ignore-rules: [requried]
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: error-naming
        - name: error-return
        - name: errorf
        - name: exported
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: unexported-return
        - name: unreachable-code
        - name: unused-parameter
        - name: var-declaration
    staticcheck:
      # QF1008 would have the embedded part left unnamed where its name explains.
      checks: ["all", "-QF1008"]
    sloglint:
      no-global: all
      static-msg: true
  exclusions:
    rules:
      # What replicas must not do is forbidden under raftfsm only; prints are forbidden everywhere but cmd.
      - linters: [forbidigo]
        text: "replicas must not"
        path-except: raftfsm/
      - linters: [forbidigo]
        text: "between versions"
        path: raftfsm/(query/|internal/eval/forget)
      - linters: [forbidigo]
        text: "readers must not"
        path-except: raftfsm/store/internal/(read|fieldindex|view|layout)/[^/]*$
      - linters: [forbidigo]
        path: _test\.go
      - linters: [forbidigo]
        text: "only cmd speaks"
        path: cmd/
      - linters: [funlen, unparam, noctx, bodyclose]
        path: _test\.go

formatters:
  enable: [gofumpt]

version: "2"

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
      # Each rule carries an idea of docs/architecture.md. Imports run from node down to raftfsm/store;
      # Go itself refuses circles.
      rules:
        vocabulary:
          list-mode: strict
          files: ["*.go", "!$test", "!**/*/*.go"]
          allow: ["$gostd"]
        log:
          files: ["**/raftfsm/**/*.go", "**/gossip/*.go", "!$test"]
          deny:
            - {pkg: github.com/oncelog/oncelog/node, desc: "the state machine and gossip are below the node"}
            - {pkg: net/http, desc: "the state machine and gossip know no HTTP"}
        store:
          files: ["**/raftfsm/store/*.go", "!$test"]
          deny:
            - {pkg: github.com/hashicorp, desc: "the store knows nothing of Raft"}
        api:
          files: ["**/httpapi/**/*.go", "**/loadgen/*.go", "**/cmd/oncelog/import/*.go", "**/cmd/oncelog/internal/**/*.go", "**/docs/examples/**/*.go", "!$test"]
          deny:
            - {pkg: github.com/hashicorp, desc: "clients and the API know nothing of Raft and gossip"}
            - {pkg: github.com/oncelog/oncelog/raftfsm$, desc: "clients and the API know no state machine"}
            - {pkg: github.com/oncelog/oncelog/raftfsm/store, desc: "clients and the API know no store"}
            - {pkg: github.com/oncelog/oncelog/node, desc: "the node imports the API, not the other way"}
            - {pkg: github.com/oncelog/oncelog/gossip, desc: "clients and the API know no gossip"}
        query:
          files: ["**/raftfsm/query/*.go", "!$test"]
          deny:
            - {pkg: net/http, desc: "the store evaluates queries, and knows no HTTP"}
            - {pkg: github.com/oncelog/oncelog/httpapi, desc: "the store evaluates queries, and knows no HTTP"}
            - {pkg: github.com/cockroachdb/pebble, desc: "clients check queries, and know no store"}
        parts:
          files: ["**/node/*/*.go", "!**/node/metrics/*.go", "!$test"]
          deny:
            - {pkg: net/http, desc: "only the node itself has an API"}
            - {pkg: github.com/oncelog/oncelog/httpapi$, desc: "only the node itself has an API"}
        measuring:
          files: ["**/cluster/bench/*.go", "**/cluster/demo/*.go", "!$test"]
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
        - pattern: ^fmt\.Print(|f|ln)$
          msg: "only cmd speaks to standard output"
    funlen:
      lines: 70
      statements: 50
      ignore-comments: true
    godot:
      scope: toplevel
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
      # The clock is forbidden under raftfsm only; prints are forbidden everywhere but cmd.
      - linters: [forbidigo]
        text: "replicas must not"
        path-except: raftfsm/
      - linters: [forbidigo]
        path: _test\.go
      - linters: [forbidigo]
        text: "only cmd speaks"
        path: cmd/
      - linters: [funlen, unparam, noctx, bodyclose]
        path: _test\.go

formatters:
  enable: [gofumpt]

version: 2
updates:
  - package-ecosystem: gomod
    directories:
      - /
      - /cluster/deploy/kubernetes
      - /cluster/e2e/interop/cloudevents
      - /cluster/e2e/interop/duckdb
      - /cluster/e2e/interop/openapi
      - /cluster/e2e/interop/shippers
      - /loadgen/compare
    schedule:
      interval: monthly
    # The Raft log depends on how these two lay out and open their file. Upgrade them by hand, after
    # you have checked the assumptions in node/raftlog/README.md.
    ignore:
      - dependency-name: github.com/hashicorp/raft-boltdb*
      - dependency-name: go.etcd.io/bbolt
    # A library belongs to the first group that matches. The first three have assumptions to check too
    # (docs/architecture.md, "The libraries"), so each gets its own pull request.
    groups:
      raft:
        patterns: [github.com/hashicorp/raft]
      memberlist:
        patterns: [github.com/hashicorp/memberlist]
      pebble:
        patterns: [github.com/cockroachdb/pebble*]
      others:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]

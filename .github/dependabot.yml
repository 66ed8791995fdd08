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
      # This version isn't approved for the project.
      - dependency-name: github.com/hashicorp/raft
        versions: ["1.8.0"]
      # Raft v1.7.3 doesn't build with go-metrics v0.7, which memberlist v0.7 needs.
      - dependency-name: github.com/hashicorp/go-metrics
        versions: [">= 0.7.0"]
      - dependency-name: github.com/hashicorp/memberlist
        versions: [">= 0.7.0"]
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

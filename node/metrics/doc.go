// Package metrics exports the metrics of one node to Prometheus.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// Most metrics are read from the node's state when Prometheus requests them, and cost nothing
// otherwise. Only counts and durations are recorded as events happen, without allocating memory.
// Each node has its own registry, so several nodes can run in one process.
//
// cluster/deploy/monitoring/metrics.txt lists all metrics. Alerts and dashboards depend on them.
package metrics

// Package metrics exports the metrics of one node to Prometheus.
//
// Most metrics are read from the node's state when Prometheus requests them, and cost nothing
// otherwise. Only counts and durations are recorded as events happen, without allocating memory.
// Each node has its own registry, so several nodes can run in one process.
//
// cluster/deploy/monitoring/metrics.txt lists all metrics. Alerts and dashboards depend on them.
package metrics

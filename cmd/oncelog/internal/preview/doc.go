// Package preview works out what a change to a cluster's definitions would do. It only reads.
//
// "oncelog apply" and the single commands share one planner for each kind of change: [Cluster.Rule], [Schema], [Cluster.Meter]
// and [Keep]. They only differ in how they show a [Plan], and in how they ask before a loss.
package preview

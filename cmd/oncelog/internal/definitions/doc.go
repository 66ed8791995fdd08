// Package definitions keeps a cluster's schemas, meters, consumers and retention rules in a TOML file.
//
// Applying a file has three stages, and only the last one changes anything:
//
//  1. [Read] parses the file, and finds every mistake that needs no cluster.
//  2. [NewPlan] reads the cluster. The pure function compare then decides on the steps, and finds what prevents them.
//  3. [Plan.Apply] takes the steps, each with one request.
//
// The package keeps no state, and never removes an object. After any step, each topic follows either its old rule and
// schema or its final ones, so it's safe to stop anywhere, and a new plan has the remaining steps.
//
// [Export] goes the other way, from a cluster to a file.
//
// settings.go declares each setting once. The commands for consumers and meters get their flags from there too.
package definitions

//go:build !oncelog_invariants && !race

package invariant

// Enabled is true in builds with the tag oncelog_invariants, and in those with the race detector.
const Enabled = false

// Package invariant controls whether the program checks invariants while it runs. Only builds with
// the race detector check them, and tests use such builds:
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
//	if invariant.Enabled && applied > last {
//		panic(…)
//	}
//
// In all other builds, the compiler removes this code.
package invariant

// Package invariant controls whether the program checks invariants while it runs. Only builds with
// the race detector check them, so "make race" does, but "make test" doesn't:
//
//	if invariant.Enabled && applied > last {
//		panic(…)
//	}
//
// In all other builds, the compiler removes this code. [CompareKeys] and [TinyKeys] work in any build.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
package invariant

// Package invariant controls whether the program checks invariants while it runs. Builds with the tag
// oncelog_invariants or the race detector check them. The Makefile sets that tag for tests and for the
// programs that they start, so a check must be cheap:
//
//	if invariant.Enabled && applied > last {
//		panic(…)
//	}
//
// In all other builds, such as releases and benchmarks, the compiler removes this code. The tag isn't named
// "invariants", because that would turn on Pebble's slow checks too. [CompareKeys] and [TinyKeys] work in any build.
package invariant

package testenv

import (
	"flag"
	"testing"

	"github.com/oncelog/oncelog/raftfsm/invariant"
)

// Long skips a test unless the flag -run is set.
//
// Deprecated: Put the test in a file with the build tag "long".
func Long(t *testing.T) {
	t.Helper()
	if flag.Lookup("test.run").Value.String() == "" {
		t.Skipf("takes long: -run %s runs it", t.Name())
	}
}

// NoRace skips a test in a build with the race detector.
//
// Deprecated: Use [Slow].
func NoRace(t *testing.T) {
	t.Helper()
	if invariant.Race {
		t.Skip("too slow with the race detector")
	}
}

package store

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/meter"
)

func TestWhichRetriesOfRefusedEventsRequireAPurge(t *testing.T) {
	t.Parallel()
	covering := func(s Scope) Step { return Step{Erasures: []PurgeRequest{{Scope: s}}} }
	forget := func(field, text string) Step {
		return covering(Scope{Fields: []string{field}, Hashes: meter.PrefixOf(1).With(text).Hashes()})
	}
	acme, all := spending("usage", "a", 1, "acme"), covering(Scope{All: true})
	manyFields := []Step{acme}
	for i := range maxFieldLists + 1 {
		manyFields = append(manyFields, forget(fmt.Sprint("f", i), "x"))
	}
	for name, test := range map[string]struct {
		before []Step
		want   bool
	}{
		"no erasure":               {[]Step{acme}, false},
		"only stored events":       {[]Step{acme, covering(Scope{})}, false},
		"its customer":             {[]Step{acme, forget("c", "acme"), forget("c", "beta")}, true},
		"another customer":         {[]Step{acme, forget("c", "beta")}, false},
		"another field":            {[]Step{acme, forget("c", "beta"), forget("d", "acme")}, false},
		"all":                      {[]Step{acme, all}, true},
		"before the refusal":       {[]Step{all, forget("c", "acme"), acme, forget("c", "beta")}, false},
		"before and after":         {[]Step{forget("c", "acme"), acme, forget("c", "acme")}, true},
		"under an earlier version": {[]Step{acme, {LastPurge: 2}}, true},
		"too many lists of fields": {manyFields, true},
	} {
		// Nodes divide the log into transactions differently, and restart at any time.
		for _, size := range []int{1, 100} {
			s := openStore(t, vfs.NewMem())
			play(t, s, changing(MeterChange{Create: newMeter(t, 1)}))
			var steps []Step
			for i, step := range append(test.before, acme) {
				if step.Index = uint64(2 + i); step.Records != nil {
					step.IDs, step.Outcomes = new(Range), new([]Outcome)
				} else if step.Erasures != nil {
					step.Erasures = []PurgeRequest{{Index: step.Index, Scope: step.Erasures[0].Scope}}
				}
				if steps = append(steps, step); len(steps) == size || i == len(test.before) {
					require.NoError(t, s.Write(RaftPosition{Index: step.Index, Term: 1}, steps, noMeta))
					steps = nil
					s.metering.unload()
				}
			}
			require.Equal(t, test.want, s.Retried() == s.Applied().Index, "%s, in transactions of %d", name, size)
		}
	}
}

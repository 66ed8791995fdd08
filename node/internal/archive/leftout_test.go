package archive

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm"
)

func TestAnUndoWarnsOfEventsThatNobodyHas(t *testing.T) {
	entries := map[string]raftfsm.LeftOutEntry{
		"publish": {Publishes: true}, "rule": {Destroys: true},
		"erase-old": {Destroys: true, LastErased: 5}, "erase-new": {Destroys: true, LastErased: 6},
		"trim-old": {LastTrimmed: 5}, "trim-new": {LastTrimmed: 6},
	}
	for later, want := range map[string]string{
		"publish erase-old trim-old":          "^$",
		"publish erase-new":                   "again with --until-entry 1$",
		"publish erase-old publish erase-new": "again with --until-entry 1$",
		"trim-old publish rule trim-new":      "again with --until-entry 2$",
		"rule publish trim-new trim-new":      "drill with --until-entry 2$",
		"erase-old publish erase-new":         "drill with --until-entry 2$",
		"publish trim-new erase-old":          "drill with --until-entry 1$",
	} {
		r := removals{position: 5}
		for i, name := range strings.Fields(later) {
			r.add(uint64(i+1), entries[name])
		}
		require.Regexp(t, want, strings.Join(r.warnings(), "\n"), later)
	}
}

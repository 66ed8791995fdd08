package catchup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/raftlog"
)

func TestWhatAReaderNeeds(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		progress
		first, from uint64
	}{
		"its last entries may be replaced": {progress{50, 60}, 10, 50},
		"a crash has set its store back":   {progress{5, 60}, 10, 10},
		"one entry in common":              {progress{10, 10}, 10, 10},
		"no entry in common":               {progress{9, 9}, 10, 0},
		"new, and the log is complete":     {progress{}, 1, 1},
		"new, and the log is truncated":    {progress{}, 2, 0},
	} {
		from, ok := tc.needs(tc.first)
		require.Equal(t, tc.from != 0, ok, name)
		if ok {
			require.Equal(t, tc.from, from, name)
		}
	}
}

func TestLimits(t *testing.T) {
	t.Parallel()
	for objection, l := range map[string]limits{
		"^$":           {setting: 100, free: 400, reserve: 200, store: 80},
		"catch-up-mib": {setting: 99, free: 400, reserve: 200, store: 80},
		"a quarter":    {setting: 100, free: 399, reserve: 200, store: 80},
		"nearly full":  {setting: 100, free: 400, reserve: 300, store: 80},
		"is smaller":   {setting: 100, free: 400, reserve: 200, store: 79},
	} {
		require.Regexp(t, objection, l.objection(raftlog.Size{Data: 80, Disk: 100}))
	}
}

func TestAFileIsShrunkAgainOnceItsEntriesAreDropped(t *testing.T) {
	attempt := sizes{file: 180 << 20, entries: 170 << 20}
	require.False(t, attempt.haveChangedSince(attempt))
	require.True(t, sizes{file: attempt.file, entries: 20 << 20}.haveChangedSince(attempt))
}

package bench

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/loadgen"
)

func TestBadOptions(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*Options)
		says   string
	}{
		"nodes":      {func(o *Options) { o.Nodes = 8 }, "nodes 8: must be 1 to 7"},
		"events":     {func(o *Options) { o.Events = 999 }, "events 999: must be 1000 or more"},
		"rounds":     {func(o *Options) { o.Rounds = 0 }, "rounds 0: must be 1 or more"},
		"delay":      {func(o *Options) { o.Delay = -1 }, "delay -1ns: must be 0 or more"},
		"a case":     {func(o *Options) { o.Only = []string{"single", "doubles"} }, "only doubles: no such case with 3 nodes; there are single, single-leader,"},
		"one node":   {func(o *Options) { o.Nodes, o.Only = 1, []string{"read-followers"} }, "only read-followers: no such case with 1 nodes"},
		"no dir":     {func(o *Options) { o.Dir = "" }, "a data directory is required"},
		"no profile": {func(o *Options) { o.Dir, o.ProfileDir = "", "/dev/null/x" }, "profiles: mkdir"},
	} {
		o := DefaultOptions()
		o.Dir = t.TempDir()
		test.change(&o)
		_, err := Run(t.Context(), o)
		require.ErrorContains(t, err, test.says, name)
	}
}

func TestCasesAreChosen(t *testing.T) {
	t.Parallel()
	o := DefaultOptions()
	require.Equal(t, caseNames(Cases()), caseNames(o.cases()))
	o.Only = []string{"scan", "single"}
	require.Equal(t, "single, scan", caseNames(o.cases()), "their order is always the same")
	o.Nodes, o.Only = 1, nil
	require.NotContains(t, caseNames(o.cases()), "followers")
}

// aTrial returns a trial that published 100 events, including 30 duplicates, to a log that already
// had 10 events.
func aTrial() (*trial, measured, []oncelog.Stats) {
	tr := &trial{before: oncelog.Stats{Term: 3, Received: 12, Unique: 10, Duplicates: 2}}
	w := loadgen.DefaultWorkload()
	w.Events = 100
	after := oncelog.Stats{Node: "n1", Term: 3, AppliedIndex: 9, Received: 112, Unique: 80, Duplicates: 32, Digest: "sha256:a"}
	other := after
	other.Node = "n2"
	return tr, measured{published: w}, []oncelog.Stats{after, other}
}

func TestTrialsCheckTheLog(t *testing.T) {
	t.Parallel()
	tr, m, stats := aTrial()
	require.NoError(t, tr.check(m, stats))
	for name, test := range map[string]struct {
		bend func(m *measured, stats []oncelog.Stats)
		is   error
		says string
	}{
		"an election": {func(_ *measured, l []oncelog.Stats) { l[1].Term++ }, errElection, "n2 is in term 4, after term 3"},
		"a digest":    {func(_ *measured, l []oncelog.Stats) { l[1].Digest = "sha256:b" }, cluster.ErrBroken, "at index 9, n1 and n2 have different digests"},
		"a counter":   {func(_ *measured, l []oncelog.Stats) { l[1].Received++ }, cluster.ErrBroken, "counting"},
		"too few new": {func(_ *measured, l []oncelog.Stats) {
			for i := range l {
				l[i].Unique, l[i].Duplicates = 79, 33
			}
		}, errIncomplete, "taken in 100 events, 69 of them new; sent were 100, 70 of them new"},
		"one twice": {func(_ *measured, l []oncelog.Stats) {
			for i := range l {
				l[i].Received, l[i].Duplicates = 113, 33
			}
		}, errIncomplete, "taken in 101 events"},
		"one missing": {func(_ *measured, l []oncelog.Stats) {
			for i := range l {
				l[i].Received, l[i].Duplicates = 111, 31
			}
		}, errIncomplete, "taken in 99 events"},
	} {
		tr, m, stats := aTrial()
		test.bend(&m, stats)
		err := tr.check(m, stats)
		require.ErrorIs(t, err, test.is, name)
		require.ErrorContains(t, err, test.says, name)
	}

	tr, m, stats = aTrial()
	m.resentEvents = 1
	stats[0].Received, stats[0].Duplicates = 113, 33
	stats[1].Received, stats[1].Duplicates = 113, 33
	require.NoError(t, tr.check(m, stats), "what was sent again may be counted again")
}

// The events of each trial are new, because they start where the log's events end.
func TestWorkloadsAreNew(t *testing.T) {
	t.Parallel()
	tr := &trial{events: 1000, seed: 5}
	first := tr.workload(singleShare)
	tr.before.Received = 100
	second := tr.workload(singleShare)
	require.Equal(t, int64(100), first.Events)
	require.Equal(t, uint64(5), first.Seed)
	require.Equal(t, first.Start.Add(100*time.Millisecond), second.Start)
}

// On a busy machine, the nodes may elect another leader between two cases. The benchmark must wait
// for it. Here, a server responds in place of the node.
func TestATrialWaitsForALeader(t *testing.T) {
	t.Parallel()
	c, err := cluster.NewProcesses(nodetest.Idle(t), cluster.Options{Nodes: 1, Dir: t.TempDir()})
	require.NoError(t, err)
	b := &benchmark{Cluster: c, clients: make(map[string]*client.Client)}
	t.Cleanup(func() { require.NoError(t, b.close()) })
	require.NoError(t, c.Nodes()[0].Start())
	var asked atomic.Int64
	nodetest.Serve(t, c.Nodes()[0].Addresses().HTTP, func(w http.ResponseWriter, r *http.Request) {
		text, err := wire.Encode(&oncelog.Cluster{Leader: "n1"})
		if r.URL.Path == "/stats" {
			text, err = wire.Encode(&oncelog.Stats{Term: 7})
			if asked.Add(1) == 1 {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
		}
		assert.NoError(t, err)
		_, _ = w.Write(text)
	})

	tr, err := b.prepare(t.Context(), askAll)
	require.NoError(t, err)
	require.Equal(t, uint64(7), tr.before.Term)
	require.Equal(t, int64(2), asked.Load())
}

func TestSizeOf(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "below"), 0o700))
	for _, name := range []string{"a", "below/b"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("12345"), 0o600))
	}
	size, err := sizeOf(dir)
	require.NoError(t, err)
	require.Equal(t, int64(10), size)
	size, err = sizeOf(filepath.Join(dir, "none"))
	require.NoError(t, err)
	require.Zero(t, size)
}

func TestNodesThatEndAtOnce(t *testing.T) {
	t.Parallel()
	o := DefaultOptions()
	o.Binary, o.Dir = "/bin/false", t.TempDir()
	_, err := Run(t.Context(), o)
	require.ErrorContains(t, err, "has ended: exit status 1")
}

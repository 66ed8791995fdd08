package lineage

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm"
)

func member(name, addr string) datadir.Founder {
	return datadir.Founder{ID: uuid.New(), Name: name, Addr: addr}
}

// alone returns the report of a log's only node, which has no leader.
func alone(node datadir.Founder, events uint64, origins ...datadir.Origin) Report {
	return Report{Log: uuid.New(), Node: node, Members: []datadir.Founder{node}, Events: events, Origins: origins}
}

func leading(r Report) Report { r.Led, r.Current = true, true; return r }

func open(r Report) Report { r.Open = time.Hour; return leading(r) }

func with(r Report, change func(*Report)) Report { change(&r); return r }

func having(r Report, events uint64) Report { r.Events = events; return r }

func TestWhichLogContinues(t *testing.T) {
	t.Parallel()
	first, second := member("n1", "10.0.0.1:7000"), member("n2", "10.0.0.2:7000")
	old := Report{Log: uuid.New(), Node: second, Members: []datadir.Founder{first, second}, Events: 100}
	idle := having(old, 90)
	backup := datadir.Origin{Log: old.Log, Last: 90}
	unused := alone(member("n1", first.Addr), 90, backup)
	used := having(unused, 95)
	undone := with(unused, func(r *Report) { r.Origins = []datadir.Origin{{Log: old.Log, Last: 90, LeftOut: 100}} })
	mistaken := with(old, func(r *Report) { r.KnowsUndos = true })
	sibling := alone(member("n1", "10.0.0.7:7000"), 100, datadir.Origin{Log: old.Log, Last: 100})
	again := alone(member("n1", "10.0.0.8:7000"), 95, backup, datadir.Origin{Log: used.Log, Last: 95})
	recovered := with(unused, func(r *Report) { r.Log = raftfsm.Successor(old.Log, raft.Configuration{}) })
	founded := alone(member("n1", first.Addr), 5)
	elsewhere := alone(member("n1", "10.0.0.9:7000"), 5)
	copying := with(founded, func(r *Report) { r.Members = []datadir.Founder{member("n3", "10.0.0.3:7000")} })
	separate := with(elsewhere, func(r *Report) { r.Members = []datadir.Founder{r.Node, member("n5", "10.0.0.5:7000")} })
	fenced := func(r, by Report) Report { r.YieldsTo = by.Log; return r }

	for name, test := range map[string]struct {
		meeting
		want verdict
		rule int
	}{
		"a copy has a name of its own": {
			meeting{own: with(unused, func(r *Report) { r.ClusterName = "staging" }), other: open(old)}, unrelated, 0,
		},
		"a node without origins copies": {meeting{own: leading(old), other: Report{Log: used.Log}}, waits, 0},

		"a fenced log stays fenced": {
			meeting{own: fenced(leading(used), old), other: old}, yields, ruleFenced,
		},
		"nobody yields to a fenced log": {
			meeting{own: leading(old), other: fenced(leading(used), old)}, continues, ruleFenced,
		},
		"it hasn't heard of its fence": {
			meeting{own: leading(old), other: fenced(open(used), old)}, waits, ruleFenced,
		},
		"a person has decided": {
			meeting{own: leading(old), other: open(used), overruled: true}, continues, ruleFenced,
		},
		"a person has forced both to continue": {
			meeting{own: open(unused), other: open(old), overruled: true}, rivals, ruleFenced,
		},

		"the first member lost its disk":            {meeting{own: open(founded), other: old}, yields, ruleEmptyDisk},
		"the log that lost it":                      {meeting{own: leading(old), other: open(founded)}, unrelated, 0},
		"another log has a member of the same name": {meeting{own: open(elsewhere), other: open(old)}, unrelated, 0},
		"the same, and this node was told to join it": {
			meeting{own: open(elsewhere), other: open(old), joins: true}, yields, ruleEmptyDisk,
		},
		"a new node copies at a member's address": {meeting{own: copying, other: open(old)}, unrelated, 0},

		"a drill was open first": {meeting{own: open(unused), other: old}, yields, ruleUnused},
		"production starts next to it": {
			meeting{own: leading(old), other: open(unused)}, waits, ruleUnused,
		},
		"production hasn't replayed its events": {
			meeting{own: having(old, 0), other: open(unused)}, waits, ruleUnused,
		},
		"the drill may be storing its first event": {
			meeting{own: open(unused), other: old, writing: true}, continues, ruleUnused,
		},
		"the restored log hasn't replayed either": {meeting{own: unused, other: leading(old)}, waits, ruleTogether},
		"a copy of an earlier backup":             {meeting{own: open(unused), other: sibling}, yields, ruleUnused},
		"a copy of a later backup": {
			meeting{own: open(sibling), other: leading(unused)}, continues, ruleUnused,
		},
		"a second restore keeps the first's events": {
			meeting{own: open(again), other: leading(old)}, continues, ruleRivals,
		},
		"production was once restored itself": {
			meeting{own: open(used), other: leading(having(again, 99))}, continues, ruleRivals,
		},
		"a recovered log isn't a drill": {
			meeting{own: open(recovered), other: leading(old)}, continues, ruleRivals,
		},

		"an undo has left the events out": {meeting{own: open(undone), other: mistaken}, continues, ruleRivals},
		"its old log starts":              {meeting{own: leading(mistaken), other: open(undone)}, yields, ruleStartsLater},
		"its old log is still open":       {meeting{own: leading(undone), other: open(mistaken)}, yields, ruleStartsLater},
		"its old log has a newer event":   {meeting{own: open(undone), other: having(mistaken, 101)}, yields, ruleUnused},
		"its old log runs 0.8.0":          {meeting{own: open(undone), other: old}, yields, ruleUnused},

		"old machines return": {meeting{own: old, other: open(used)}, yields, ruleStartsLater},
		"a backup is restored next to its idle log": {
			meeting{own: unused, other: open(idle)}, yields, ruleStartsLater,
		},
		"an idle log starts next to its open backup": {
			meeting{own: leading(idle), other: open(unused)}, yields, ruleStartsLater,
		},
		"a used copy starts next to its log": {
			meeting{own: leading(used), other: open(old)}, yields, ruleStartsLater,
		},

		"both start, and the restored log has events": {meeting{own: leading(old), other: used}, yields, ruleTogether},
		"the restored log waits for that": {
			meeting{own: leading(used), other: leading(old)}, waits, ruleTogether,
		},
		"both start with the same events": {
			meeting{own: leading(unused), other: leading(idle)}, yields, ruleTogether,
		},
		"the same, and the old log has no leader": {
			meeting{own: leading(unused), other: idle}, waits, ruleTogether,
		},
		"lost nodes start with the survivors": {
			meeting{own: leading(old), other: leading(recovered)}, yields, ruleTogether,
		},

		"both were accepting events": {meeting{own: open(used), other: open(old)}, rivals, ruleRivals},
		"a second cluster was told to join the first": {
			meeting{own: open(separate), other: open(old), joins: true}, rivals, ruleRivals,
		},
		"the first cluster hears of that":     {meeting{own: open(old), other: open(separate), joined: true}, rivals, ruleRivals},
		"it starts next to the second":        {meeting{own: leading(old), other: open(separate), joined: true}, unrelated, 0},
		"a single node is joined by a second": {meeting{own: open(elsewhere), other: open(old), joined: true}, rivals, ruleRivals},
		"a rival has had a long election": {
			meeting{own: leading(old), other: open(used), wereRivals: true}, continues, ruleRivals,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, rule := test.decide()
			require.Equal(t, test.want, got)
			require.Equal(t, test.rule, rule)
		})
	}
}

// If the leaders of two related logs meet, exactly one log yields, unless both report each other.
func TestOneOfTwoLogsContinues(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		// Each log is restored or recovered from one of the logs before it.
		logs := []Report{alone(member("n1", "first"), uint64(random.IntN(4)))}
		for range 3 {
			from := logs[random.IntN(len(logs))]
			last := from.base() + random.Uint64N(from.Events-from.base()+1)
			next := alone(member("n1", uuid.NewString()), last+uint64(random.IntN(3)))
			next.Origins = mergeOrigins(from.Origins, []datadir.Origin{{Log: from.Log, Last: last}})
			if random.IntN(4) == 0 {
				next.Log = raftfsm.Successor(next.Log, raft.Configuration{})
			}
			logs = append(logs, next)
		}
		random.Shuffle(len(logs), func(i, j int) { logs[i], logs[j] = logs[j], logs[i] })
		a, b := leading(logs[0]), leading(logs[1])
		a.Open, b.Open = time.Duration(random.IntN(2)), time.Duration(random.IntN(2))
		ofA, _ := meeting{own: a, other: b}.decide()
		ofB, _ := meeting{own: b, other: a}.decide()
		if ofA == rivals || ofB == rivals {
			require.Equal(t, ofA, ofB, "%+v\n%+v", a, b)
			continue
		}
		require.NotEqual(t, ofA == yields, ofB == yields, "%s: %+v\n%s: %+v", ofA, a, ofB, b)
	}
}

// If a log must stop but has events that the other one lacks, the advice contains a command that
// copies these events.
func TestAdviceKeepsTheOnlyCopy(t *testing.T) {
	t.Parallel()
	old := Report{Log: uuid.New(), URL: "http://old:8080", Events: 100}
	restored := Report{
		Log: uuid.New(), URL: "http://new:8080", Origins: []datadir.Origin{{Log: old.Log, Last: 90}}, Events: 95,
	}
	text := advice(old, fenceFor(old, restored, ruleStartsLater))
	require.Contains(t, text, "oncelog events --targets http://old:8080 --consistency stale --after 90 "+
		"--output json | oncelog publish - --as-is --targets http://new:8080")
	require.Contains(t, text, "oncelog unfence --targets http://old:8080")
}

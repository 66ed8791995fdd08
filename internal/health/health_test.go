package health_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/health"
)

func TestHealthSaysWhatIsAndWhatToDo(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 14, 33, 0, 0, time.UTC)
	gone := time.Date(2026, 12, 17, 14, 32, 6, 0, time.UTC)
	level := func(name string) oncelog.Member { return oncelog.Member{Name: name, SeenAt: now, Level: true} }
	silent := func(name string) oncelog.Member { return oncelog.Member{Name: name, SeenAt: gone, Lag: 900} }
	full := func(name string) oncelog.Member {
		return oncelog.Member{Name: name, SeenAt: now, Level: true, DiskLow: true}
	}
	withCertificate := func(name string, end time.Time) oncelog.Member {
		return oncelog.Member{Name: name, SeenAt: now, Level: true, CertificateExpires: end}
	}
	anew := func(name string) oncelog.Member {
		return oncelog.Member{Name: name, ID: "new", Role: oncelog.Nonvoter, SeenAt: now}
	}
	accepts := func(m oncelog.Member, secrets ...string) oncelog.Member {
		m.Secrets = secrets
		return m
	}
	at := func(name string, clock time.Time) oncelog.Member {
		return oncelog.Member{Name: name, SeenAt: now, Level: true, Clock: clock}
	}
	stopped := func(name, reason string) oncelog.Member {
		return oncelog.Member{Name: name, SeenAt: gone, Problem: reason}
	}
	behind := func(name string, lag uint64) oncelog.Member {
		return oncelog.Member{Name: name, SeenAt: now, Lag: lag}
	}
	for _, test := range []struct {
		name        string
		leader      string
		tolerance   int
		nodes       []oncelog.Member
		change      func(*oncelog.Frame)
		tone        oncelog.Tone
		text, hints string
	}{
		{
			"well", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			nil,
			oncelog.Good, "3 of 3 nodes, n2 leads, the cluster survives 1 failure.", "All copies are identical up to event 56,149.",
		},
		{
			"one away", "n3", 0,
			[]oncelog.Member{level("n1"), silent("n2"), level("n3")},
			nil,
			oncelog.Care, "2 of 3 nodes, n3 leads, one more failure stops writes.",
			"n2 last responded at 14:32:06. If it has stopped, start it again with the same directory. Otherwise, check its machine and the network.",
		},
		{
			"returning", "n3", 0,
			[]oncelog.Member{level("n1"), behind("n2", 480), level("n3")},
			nil,
			oncelog.Care, "3 of 3 nodes, n3 leads, n2 is catching up.", "480 log entries to go.",
		},
		{
			"no majority", "", 0,
			[]oncelog.Member{level("n1"), silent("n2"), silent("n3")},
			nil,
			oncelog.Bad, "1 of 3 nodes, no leader in reach, this node can't store events.",
			"What is stored is safe. n2 and n3 don't respond. If they have stopped, start them: 1 more node will do. " +
				"Otherwise, check their machines and the network: they may be storing events without this node.",
		},
		{
			"an election that takes long", "", 1,
			[]oncelog.Member{level("n1"), level("n2"), silent("n3")},
			nil,
			oncelog.Bad, "2 of 3 nodes, no leader, nothing can be stored.", "What is stored is safe. The nodes are choosing a leader.",
		},
		{
			"new", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) { f.Stats.Unique = 0 },
			oncelog.Good, "3 of 3 nodes, n2 leads, the cluster survives 1 failure.", "The log is empty. To add events, see: oncelog publish --help",
		},
		{
			"one node", "n1", 0,
			[]oncelog.Member{level("n1")},
			nil,
			oncelog.Good, "1 node, n1 leads, there is no copy.",
			"To survive a failure, the cluster needs three nodes. Start 2 more nodes, each with its own name, an empty directory and --join HOST:7946.",
		},
		{
			"one node, nothing in it", "n1", 0,
			[]oncelog.Member{level("n1")},
			func(f *oncelog.Frame) { f.Stats.Unique = 0 },
			oncelog.Good, "1 node, n1 leads, there is no copy.", "To keep a copy in a bucket, set backup-to.",
		},
		{
			"two survivors of five, after a recovery", "n1", 0,
			[]oncelog.Member{{Name: "n1", SeenAt: now, Level: true, GossipAddr: "10.0.0.1:7946"}, level("n2")},
			nil,
			oncelog.Care, "2 of 2 nodes, n1 leads, one more failure stops writes.",
			"To survive a failure, the cluster needs three nodes. Start 1 more node, each with its own name, an empty directory and --join 10.0.0.1:7946.",
		},
		{
			"one disk nearly full", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), full("n3")},
			nil,
			oncelog.Care, "3 of 3 nodes, n2 leads, the cluster survives 1 failure.",
			"No events are accepted by n3: the disk is nearly full. Free some space there. All copies are identical up to event 56,149.",
		},
		{
			"one node with room", "n2", 1,
			[]oncelog.Member{full("n1"), level("n2"), full("n3")},
			nil,
			oncelog.Care, "3 of 3 nodes, n2 leads, one more failure stops writes.",
			"No events are accepted by n1 and n3: the disk is nearly full. Free some space there. All copies are identical up to event 56,149.",
		},
		{
			"all disks nearly full", "n2", 1,
			[]oncelog.Member{full("n1"), full("n2"), full("n3")},
			nil,
			oncelog.Bad, "3 of 3 nodes, n2 leads, the disks are nearly full, nothing can be stored.",
			`What is stored is safe and can be read. Make room: "oncelog retention" removes old events, but a meter's --keep needs free space.`,
		},
		{
			"a token and certificates end soon", "n2", 1,
			[]oncelog.Member{withCertificate("n1", now.AddDate(0, 0, 20)), withCertificate("n2", now.AddDate(0, 0, 9)), withCertificate("n3", now.AddDate(1, 0, 0))},
			func(f *oncelog.Frame) { f.Cluster.TokenExpires = now.AddDate(0, 0, 29) },
			oncelog.Good, "3 of 3 nodes, n2 leads, the cluster survives 1 failure.",
			`All copies are identical up to event 56,149. A token expires on 2027-01-15: "oncelog token list" shows which. ` +
				"The API's certificate of n1 and n2 expires on 2026-12-26: replace the file.",
		},
		{
			"one was set up anew", "n1", 0,
			[]oncelog.Member{level("n1"), silent("n2"), anew("n2"), level("n3")},
			nil,
			oncelog.Care, "2 of 3 nodes, n1 leads, one more failure stops writes.",
			"n2 was started with an empty directory, and gets the vote back with a whole copy.",
		},
		{
			"two were set up anew at once", "", 0,
			[]oncelog.Member{level("n1"), silent("n2"), anew("n2"), silent("n3"), anew("n3")},
			nil,
			oncelog.Bad, "1 of 3 nodes, no leader in reach, this node can't store events.",
			"What is stored is safe. n2 and n3 were started with an empty directory: start them again with the old one. " +
				`If that is lost, follow docs/recovery.md, "A lost majority".`,
		},
		{
			"one missed the new secret", "n1", 0,
			[]oncelog.Member{accepts(level("n1"), "new"), accepts(level("n2"), "new"), accepts(silent("n3"), "old")},
			nil,
			oncelog.Care, "2 of 3 nodes, n1 leads, one more failure stops writes.",
			"The secrets of n3 differ from those of n1: copy the newest secret file to every node.",
		},
		{
			"one missed the first step to a new secret", "n1", 1,
			[]oncelog.Member{accepts(level("n1"), "old", "new"), accepts(level("n2"), "old", "new"), accepts(level("n3"), "old")},
			nil,
			oncelog.Care, "3 of 3 nodes, n1 leads, the cluster survives 1 failure.",
			"The secrets of n3 differ from those of n1: copy the newest secret file to every node. All copies are identical up to event 56,149.",
		},
		{
			"one missed two steps", "n1", 0,
			[]oncelog.Member{accepts(level("n1"), "new", "old"), accepts(level("n2"), "new", "old"), accepts(silent("n3"), "old")},
			nil,
			oncelog.Care, "2 of 3 nodes, n1 leads, one more failure stops writes.",
			"The secrets of n3 differ from those of n1: copy the newest secret file to every node.",
		},
		{
			"this one missed the last two steps", "", 0,
			[]oncelog.Member{accepts(level("n1"), "old", "new"), accepts(silent("n2"), "new"), accepts(silent("n3"), "new")},
			nil,
			oncelog.Bad, "1 of 3 nodes, no leader in reach, this node can't store events.",
			"The secrets of n2 and n3 differ from those of n1: copy the newest secret file to every node. What is stored is safe.",
		},
		{
			"one was down during a step", "n1", 0,
			[]oncelog.Member{accepts(level("n1"), "old", "new"), accepts(level("n2"), "old", "new"), accepts(silent("n3"), "old")},
			nil,
			oncelog.Care, "2 of 3 nodes, n1 leads, one more failure stops writes.",
			"The secrets of n3 differ from those of n1: copy the newest secret file to every node. " +
				"n3 last responded at 14:32:06. If it has stopped, start it again with the same directory. Otherwise, check its machine and the network.",
		},
		{
			"one clock is wrong", "n1", 1,
			[]oncelog.Member{at("n1", now), at("n2", now.Add(-time.Second)), at("n3", now.AddDate(2, 0, 0))},
			nil,
			oncelog.Care, "3 of 3 nodes, n1 leads, the cluster survives 1 failure.",
			"The clock of n3 is wrong by 731 days: run NTP on it. All copies are identical up to event 56,149.",
		},
		{
			"one of two clocks is wrong", "n1", 0,
			[]oncelog.Member{at("n1", now), at("n2", now.Add(time.Minute)), silent("n3")},
			nil,
			oncelog.Care, "2 of 3 nodes, n1 leads, one more failure stops writes.",
			"The clocks of n1 and n2 differ by 1m0s: run NTP on them. n3 last responded at 14:32:06. If it has stopped, start it again with the same directory. Otherwise, check its machine and the network.",
		},
		{
			"one away, another disk nearly full", "n1", 0,
			[]oncelog.Member{level("n1"), silent("n2"), full("n3")},
			nil,
			oncelog.Care, "2 of 3 nodes, n1 leads, one more failure stops writes.",
			"n2 last responded at 14:32:06. If it has stopped, start it again with the same directory. Otherwise, check its machine and the network. " +
				"The disk of n3 is nearly full. Free some space there: if it fills up, writes stop.",
		},
		{
			"one away, all other disks nearly full", "n1", 0,
			[]oncelog.Member{full("n1"), silent("n2"), full("n3")},
			nil,
			oncelog.Bad, "2 of 3 nodes, n1 leads, the disks are nearly full, nothing can be stored.",
			`What is stored is safe and can be read. Make room: "oncelog retention" removes old events, but a meter's --keep needs free space. ` +
				"n2 last responded at 14:32:06. If it has stopped, start it again with the same directory. Otherwise, check its machine and the network.",
		},
		{
			"one away, another has stopped", "", 0,
			[]oncelog.Member{level("n1"), silent("n2"), stopped("n3", "no space left on device")},
			nil,
			oncelog.Bad, "1 of 3 nodes, no leader in reach, this node can't store events.",
			"n3: no space left on device. What is stored is safe. n2 doesn't respond. " +
				"If it has stopped, start it: 1 more node will do. Otherwise, check its machine and the network.",
		},
		{
			"one has stopped", "n1", 0,
			[]oncelog.Member{level("n1"), level("n2"), stopped("n3", "no space left on device")},
			nil,
			oncelog.Care, "2 of 3 nodes, n1 leads, one more failure stops writes.",
			"n3: no space left on device.",
		},
		{
			"a new node of a cluster", "", 0,
			[]oncelog.Member{{Name: "n1", Role: oncelog.Nonvoter, SeenAt: now, AppliedIndex: 7, HTTPAddr: "10.0.0.1:8080"}, {Name: "n2", Role: oncelog.Nonvoter, SeenAt: now}},
			nil,
			oncelog.Bad, "This node is not in a cluster yet.",
			"It waits for the cluster of n1. To see what that cluster needs: oncelog status --targets 10.0.0.1:8080",
		},
		{
			"one away of five", "n3", 1,
			[]oncelog.Member{level("n1"), silent("n2"), level("n3"), level("n4"), level("n5")},
			nil,
			oncelog.Good, "4 of 5 nodes, n3 leads, the cluster survives 1 more failure.",
			"n2 last responded at 14:32:06. If it has stopped, start it again with the same directory. Otherwise, check its machine and the network.",
		},
		{
			"a silent node without a vote", "n1", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3"), {Name: "n4", Role: oncelog.Nonvoter}},
			nil,
			oncelog.Good, "3 of 3 nodes, n1 leads, the cluster survives 1 failure.", "All copies are identical up to event 56,149.",
		},
		{
			"nothing compared yet", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) { f.AgreedEvents = 0 },
			oncelog.Good, "3 of 3 nodes, n2 leads, the cluster survives 1 failure.", "All nodes are up to date.",
		},
		{
			"restored", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) { f.Cluster.RestingRules = 2 },
			oncelog.Care, "3 of 3 nodes, n2 leads, the cluster survives 1 failure.",
			"All copies are identical up to event 56,149. This log was restored from a backup, and " +
				`nothing is removed by its 2 retention rules until you run "oncelog retention confirm".`,
		},
		{
			"two logs", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) { f.Cluster.SecondLog = "cluster b, with node n4" },
			oncelog.Bad, "Two logs accept events that should be in one. 3 of 3 nodes, n2 leads, the cluster survives 1 failure.",
			"Another log: cluster b, with node n4. All copies are identical up to event 56,149.",
		},
		{
			"a related log had an erasure", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) { f.Cluster.LostChanges = make([]oncelog.LostChange, 1) },
			oncelog.Bad, "3 of 3 nodes, n2 leads, the cluster survives 1 failure. 1 change must be repeated.",
			"All copies are identical up to event 56,149. The log that continues lacks what people have changed in a " +
				`related log. Repeat the changes that "oncelog status" lists, and then run "oncelog dismiss".`,
		},
		{
			"another log continues", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) { f.Cluster.Nodes[1].Problem = "cluster b continues" },
			oncelog.Bad, "3 of 3 nodes, n2 leads, no events are accepted.", "n2: cluster b continues.",
		},
		{
			"copies differ", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) { f.Differ = true },
			oncelog.Bad, "3 of 3 nodes, n2 leads, the copies are not identical.", `Run "oncelog verify", and stop the node that is alone with its digest.`,
		},
		{
			"the backup fails", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) {
				f.Cluster.Backup = &oncelog.BackupStatus{Place: "s3://b", Problem: "n2: denied"}
			},
			oncelog.Care, "3 of 3 nodes, n2 leads, the cluster survives 1 failure. The backup is failing.",
			"Copying to s3://b doesn't work (n2: denied). All copies are identical up to event 56,149.",
		},
		{
			"a purge waits for room", "n2", 1,
			[]oncelog.Member{level("n1"), level("n2"), level("n3")},
			func(f *oncelog.Frame) { f.Cluster.Nodes[1].RewriteLacksBytes = 300 << 20 },
			oncelog.Good, "3 of 3 nodes, n2 leads, the cluster survives 1 failure.",
			"All copies are identical up to event 56,149. n2 is waiting to delete erased or removed events from its files, " +
				"because a backup or a copy still needs the old files. It continues when that ends, or when its disk has another 300 MiB free.",
		},
		{
			"no cluster", "", 0, nil, nil,
			oncelog.Bad, "This node is not in a cluster yet.", "It waits for the other nodes. Its output lists them.",
		},
	} {
		f := oncelog.Frame{At: now, Node: "n1", AgreedIndex: 5000, AgreedEvents: 56149, Stats: oncelog.Stats{Unique: 9}}
		f.Cluster = oncelog.Cluster{Leader: test.leader, FailureTolerance: test.tolerance, Nodes: test.nodes}
		for _, m := range test.nodes {
			if m.Role != oncelog.Nonvoter {
				f.Cluster.Voters++
			}
		}
		if test.change != nil {
			test.change(&f)
		}
		require.Equal(t, oncelog.Health{Tone: test.tone, Text: test.text, Advice: test.hints}, health.Of(&f), test.name)
	}
}

func TestHealthNamesTheDayOfAnEarlierResponse(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 14, 33, 0, 0, time.UTC)
	f := oncelog.Frame{At: now, Cluster: oncelog.Cluster{Leader: "n1", Voters: 3, Nodes: []oncelog.Member{
		{Name: "n1", SeenAt: now, Level: true}, {Name: "n2", SeenAt: now, Level: true}, {Name: "n3", SeenAt: now.AddDate(0, 0, -12)},
	}}}
	require.Contains(t, health.Of(&f).Advice, "n3 last responded at 14:33:00 on 2026-12-05.")
}

package node

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/health"
	"github.com/oncelog/oncelog/node/internal/metrics"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// countAnswer records the outcome of published events.
func (n *Node) countAnswer(events int, a raftfsm.BatchResult) {
	if a.Err != nil {
		n.metrics.Publish.Failed(events, a.Err)
		return
	}
	n.metrics.Publish.Applied(a.Outcomes)
	// A publisher that doesn't wait gets no error.
	if store.HasTooOld(a.Outcomes) {
		n.config.Logger.Warn("events became too old to check for duplicates while they were queued, and were left out")
	}
}

// scrapeNode reports this node's view of itself to Prometheus.
func (n *Node) scrapeNode(s metrics.Scrape) {
	own, store := n.dir.Identity(), n.group.Store
	progress := store.Progress()
	_, hasLeader, _ := n.group.Leader()
	_, err := n.group.Leads()
	s.Gauge("oncelog_node_info", "The node: its name and id, its cluster and its program's version. Always 1.", 1,
		"name", own.Name, "id", own.NodeID.String(), "cluster_id", own.Cluster(), "version", n.config.Version)
	s.Gauge("oncelog_publish_queue_bytes", "Size of the events that were received and not yet confirmed.",
		float64(n.proposer.PendingBytes()))
	s.Truth("oncelog_raft_has_leader", "1 while this node knows a leader, else 0.", hasLeader)
	s.Truth("oncelog_raft_is_leader", "1 while this node leads and accepts events, else 0.", err == nil)
	s.Truth("oncelog_node_slow", "1 while this node is much slower than another voter, or can't reach one that runs, "+
		"else 0. A steady delay doesn't count.", n.pace.HasFault())
	s.Gauge("oncelog_node_clock_offset_seconds", "How far this node's clock is ahead of most voters' clocks, "+
		"or behind if it's negative; 0 until it knows them.", n.clock.Estimate().Offset().Seconds())
	const refusing = "1 while this node's log accepts no events because it has yielded to a related log (fenced), " +
		"or is still looking for such a log (starting), else 0."
	fenced := n.guard.IsFenced()
	s.Truth("oncelog_cluster_refusing_events", refusing, fenced, "reason", "fenced")
	starting := !fenced && hasLeader && n.guard.MayAccept(oncelog.ErrUnavailable) != nil
	s.Truth("oncelog_cluster_refusing_events", refusing, starting, "reason", "starting")
	s.Gauge("oncelog_raft_term", "The term that this node is in.", float64(n.group.CurrentTerm()))
	s.Gauge("oncelog_raft_applied_index", "The last log entry that this node has applied.",
		float64(progress.Applied.Index))
	s.Gauge("oncelog_store_events", "Events in this node's store, which is the id of the newest.",
		float64(progress.Unique))
	s.Gauge("oncelog_store_retained_events", "Events that are neither removed by retention nor erased.",
		float64(progress.Retained))
	s.Gauge("oncelog_store_size_bytes", "Size of the store on disk, including its index and its columns.",
		metrics.OrNaN(store.Size())+float64(n.indexBytes()))
	_, indexed, _ := store.Indexed()
	s.Gauge("oncelog_store_indexed_events",
		"The position up to which this node's index covers all events; 0 without an index.", float64(indexed))
	s.Truth("oncelog_erasure_pending", "1 while this node's files may still contain erased events, else 0.",
		n.eraser.IsPending())
	s.Counter("oncelog_store_snapshots_received_total",
		"Full copies of the store that this node has received from a leader.", n.group.FSM.Restored())
	s.Gauge("oncelog_keys_overdue_seconds",
		"How long the most overdue keys have outlived keep-keys; 0 if none are overdue, or if this node doesn't lead.",
		n.keys.Delay().Seconds())
	n.scrapeColumns(s)
	n.scrapeConflicts(s)
	n.scrapeCopy(s)
	n.scrapeMemory(s)
	n.scrapeMeters(s)
	n.scrapeOnCall(s)
	scrapeBackups(s, own.Backups)
	scrapeExports(s, own.Exports, n.config.Clock())
	s.Gauge("oncelog_disk_free_bytes", "Free space on the disk of the data directory.", metrics.OrNaN(n.disk.Free()))
	s.Gauge("oncelog_disk_reserve_bytes", "Free disk space below which this node accepts no events.",
		float64(n.config.DiskReserve))
	s.End("oncelog_token_next_expiry_timestamp_seconds",
		"When the next token expires, in seconds since 1970; +Inf if there is none.",
		n.tokens.NextExpiry(time.Now()))
	s.End("oncelog_api_certificate_expiry_timestamp_seconds",
		"When the certificate in api-cert-file expires, in seconds since 1970; +Inf if the node generates its own.",
		n.credentials.CertificateExpires())
}

// scrapeCluster reports this node's view of the cluster to Prometheus.
func (n *Node) scrapeCluster(s metrics.Scrape) {
	members := map[oncelog.Liveness]int{oncelog.Alive: 0, oncelog.Failed: 0, oncelog.Left: 0}
	for _, m := range n.gossip.Members() {
		members[m.Status]++
	}
	for status, count := range members {
		s.Gauge("oncelog_gossip_members", "Nodes that gossip knows, by status.",
			float64(count), "status", string(status))
	}
	// The first frame takes a moment after the start. Until then, there is nothing to report.
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	f, _ := n.monitor.Frame(ctx)
	s.Gauge("oncelog_cluster_voters", "Nodes with a vote, as this node sees the cluster.", float64(f.Cluster.Voters))
	s.Gauge("oncelog_cluster_failure_tolerance",
		"How many more voters may fail before writes stop, as this node sees the cluster.",
		float64(f.Cluster.FailureTolerance))
	s.Truth("oncelog_cluster_second_log", "1 while another log accepts events that should be in this one, else 0.",
		f.Cluster.SecondLog != "")
	s.Gauge("oncelog_cluster_lost_changes",
		"Manual changes, such as erasures, that only one of two related logs has, and that nobody has dismissed.",
		float64(len(n.guard.Lost())))
	s.Counter("oncelog_cluster_digest_mismatches_total",
		"How often another node had a different digest at the same log entry. Anything except 0 is a defect.",
		f.Differences)
	s.Gauge("oncelog_retention_paused_rules",
		"Retention rules and keeps of meters that are paused after a restore, until someone confirms them.",
		float64(f.Cluster.RestingRules))
	scrapeBackupStatus(s, f.Cluster.Backup)
	scrapeNodes(s, &f.Cluster)
	for _, c := range n.consumers.Known(ctx) {
		s.Gauge("oncelog_consumer_lag_events", "Events that a consumer still has to process, 1,000,000 at most.",
			float64(c.Lag), "consumer", c.Name)
		s.End("oncelog_consumer_oldest_timestamp_seconds", "When the oldest event was stored that a consumer still "+
			"has to process, in seconds since 1970; +Inf if there is none.", c.Oldest, "consumer", c.Name)
		s.Gauge("oncelog_consumer_dead_letters", "Dead letters of a consumer: events that it stopped retrying.",
			float64(c.Dead), "consumer", c.Name)
		s.Gauge("oncelog_consumer_failing_events", "Events that failed and that a consumer keeps retrying.",
			float64(c.Failing), "consumer", c.Name)
		s.Gauge("oncelog_consumer_postponed_events", "Events that wait for the date that a consumer's handler has chosen.",
			float64(c.Postponed), "consumer", c.Name)
		s.Truth("oncelog_consumer_blocked",
			"1 while a consumer hands out no events because of dead letters or retention, else 0.",
			c.Blocked != "", "consumer", c.Name)
	}
}

// scrapeNodes only counts the absent members. With series of their own, each scale-down would raise alerts.
func scrapeNodes(s metrics.Scrape, c *oncelog.Cluster) {
	absent, present := health.Absent(c)
	lag, up, standBys := make(map[string]uint64), make(map[string]float64), 0
	for _, m := range present {
		lag[m.Name] = max(lag[m.Name], m.Lag) // a dead node and its successor have the same name
		if m.Status == oncelog.Alive {
			up[m.Name] = 1
		}
		if m.StandBy && m.Level {
			standBys++
		}
	}
	s.Gauge("oncelog_cluster_stand_bys", "Stand-bys that are up to date, as this node sees the cluster.", float64(standBys))
	s.Gauge("oncelog_cluster_absent_members",
		"Stand-bys and non-voting members that don't respond. The series by node leave them out.", float64(len(absent)))
	for name, entries := range lag {
		s.Gauge("oncelog_cluster_lag_entries",
			"Committed log entries that a node has yet to apply, as this node sees the cluster.",
			float64(entries), "node", name)
		s.Gauge("oncelog_cluster_node_up", "1 if a node is alive, as this node sees the cluster, else 0.", up[name], "node", name)
	}
}

func (n *Node) scrapeMeters(s metrics.Scrape) {
	for _, m := range n.group.Store.Meters() {
		s.Truth("oncelog_meter_ready", "1 once the meter has counted the earlier events, else 0.",
			m.IsReady(), "meter", m.Name)
		s.CounterWith("oncelog_meter_refused_events_total",
			"Events that a limit on the meter has refused, in the whole cluster.",
			m.Refused, "meter", m.Name)
		if m.IsBalance() {
			s.CounterWith("oncelog_meter_skipped_grants_total",
				"Stored grants that the balance couldn't count, in the whole cluster.",
				m.SkippedGrants.Count, "meter", m.Name)
		}
		if rows, known := n.meters.Rows(context.Background(), &m); known {
			s.Gauge("oncelog_meter_rows", "Rows of the meter: one for each group and window.",
				float64(rows), "meter", m.Name)
		}
	}
	holds := n.group.Store.Holds()
	s.Gauge("oncelog_holds_open", "Holds that are open, in the whole cluster.", float64(holds.Open()))
	for outcome, count := range map[string]uint64{
		"granted": holds.Granted, "refused": holds.Refused,
		"settled": holds.Settled, "released": holds.Released, "expired": holds.Expired,
	} {
		s.CounterWith("oncelog_holds_total",
			"Holds that were granted or refused, and how the granted ones ended, in the whole cluster.",
			count, "outcome", outcome)
	}
}

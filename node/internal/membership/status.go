package membership

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/archive"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/lineage"
	"github.com/oncelog/oncelog/node/internal/recent"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// statusTimeout limits the wait for other nodes' status.
const statusTimeout = 500 * time.Millisecond

// Status is the information about itself that a node shares with the others.
type Status struct {
	// Cluster is uuid.Nil on a new node.
	Cluster uuid.UUID `json:"cluster"`
	// Ancestors are the clusters that Cluster was recovered or restored from.
	Ancestors []uuid.UUID `json:"ancestors,omitempty"`
	// Applied and Commit are the applied index and the commit index. Term is the term of the entry
	// at Applied.
	Applied uint64 `json:"applied"`
	Term    uint64 `json:"term"`
	Commit  uint64 `json:"commit"`
	// Last is the position of the last entry in the node's log. Voting is Raft's current term.
	Last   store.RaftPosition `json:"last"`
	Voting uint64             `json:"voting"`
	// First is the index of the first entry in the node's log.
	First uint64 `json:"first,omitempty"`
	// MatchIndexes contains the positions that the other members' logs had reached, as this node
	// remembers them.
	MatchIndexes map[uuid.UUID]store.RaftPosition `json:"witnessed,omitempty"`
	// Problem explains why the node doesn't accept events or can't vote, or is "".
	Problem string `json:"problem,omitempty"`
	// Damage describes a corrupted file that keeps the node from sending copies of its store, or is "".
	Damage string `json:"damage,omitempty"`
	// DiskLow means that the node accepts no events, because its disk is nearly full.
	DiskLow bool `json:"disk_low"`
	// Slow means that the node is much slower than another voter.
	Slow bool `json:"slow,omitempty"`
	// Hesitation is what a new node waits for before it takes part in founding a cluster, or "".
	Hesitation string `json:"hesitation,omitempty"`
	// Joined means that the node is or was a member.
	Joined bool `json:"joined"`
	// Members are the servers of the configuration at Applied, or of a later one.
	Members []uuid.UUID `json:"members"`
	// Configured are the servers of the last configuration that the node knows, which may not be
	// committed yet. Earlier versions omit this field.
	Configured []uuid.UUID `json:"configured,omitempty"`
	// GossipAddr is the node's gossip address.
	GossipAddr string `json:"gossip_addr,omitempty"`
	// Open is how long the node's log has accepted events, or 0 if it doesn't accept any.
	Open time.Duration `json:"open,omitempty"`
	// Former are the addresses of members of the logs that this one continues.
	Former []string `json:"former,omitempty"`
	// OtherLogs are related logs. SecondLog is a warning if one of them also accepts events.
	OtherLogs []lineage.Report `json:"other_logs,omitempty"`
	SecondLog string           `json:"second_log,omitempty"`
	// Facts is what the node has stored about its log and related logs. It is nil if the node has
	// an earlier version. YieldsTo is the log that the node's log is fenced for, or uuid.Nil.
	Facts    *datadir.Lineage `json:"facts,omitempty"`
	YieldsTo uuid.UUID        `json:"yields_to,omitzero"`

	// Stored and Duplicates count the events up to Applied.
	Stored     uint64 `json:"stored"`
	Duplicates uint64 `json:"duplicates"`
	// Digests are hashes of the state at some of the last indexes up to Applied, in order.
	Digests []store.StateHash `json:"digests"`
	// DiskFree is the free disk space in bytes.
	DiskFree uint64 `json:"disk_free"`
	// CertificateExpires is when the certificate configured for the node's API expires.
	CertificateExpires time.Time `json:"certificate_expires,omitzero"`
	// Secrets are the public ids of the cluster secrets that the node accepts.
	Secrets []string `json:"secrets,omitempty"`
	// Candidacy is the last election that the node stood for, and the reason.
	Candidacy consensus.Candidacy `json:"candidacy"`
	// Publishing describes the publish requests that clients have sent to this node.
	Publishing Publishing `json:"publishing"`
	// Tick is the log's own time, in milliseconds, if the node leads.
	Tick uint64 `json:"tick,omitempty"`
	// Clock is the node's time.
	Clock time.Time `json:"clock"`
	// Commands is the latest kind of command that the node understands. A later kind stops the
	// node.
	Commands uint8 `json:"commands"`
	// Kinds is the node's copy of the record of which kinds the members know. It is nil if the node
	// has an earlier version.
	Kinds raftfsm.Kinds `json:"kinds"`
	// Waiting maps the name of each durable consumer to the number of its workers waiting for
	// events at this node.
	Waiting map[string]int `json:"waiting,omitempty"`
	// Asked maps the name of each consumer to the number of seconds since a worker last asked this
	// node for events.
	Asked map[string]int `json:"asked,omitempty"`
	// Purged is the log index up to which none of the node's files contains an erased event.
	Purged uint64 `json:"purged,omitempty"`
	// Purging is [store.Store.Purging].
	Purging uint64 `json:"purging,omitempty"`
	// Backup is nil if the node has no place for backups.
	Backup *archive.Report `json:"backup,omitempty"`
	// Service is the phase of the service that node.Serve runs, or 0 without one.
	Service int32 `json:"service,omitzero"`
	// Stopping means that the node or its service was told to stop.
	Stopping bool `json:"stopping,omitzero"`
	// Placement is what the node's settings say about its vote.
	Placement Placement `json:"placement,omitzero"`
	// Voters are the voters of the last configuration in the node's log. 0.14.0 omits this field.
	Voters []uuid.UUID `json:"voters,omitempty"`
	// Absent has the members that didn't respond to the node's last round.
	Absent map[uuid.UUID]Absence `json:"absent,omitempty"`
	// Released lists the stopping members that may exit, if the node leads.
	Released []uuid.UUID `json:"released,omitempty"`
	// TurnedAway lists nodes that want to join, but were removed before they knew that they were members.
	TurnedAway []uuid.UUID `json:"turned_away,omitempty"`
	// These two would belong in Vitals, which must stay comparable.
	Rejections  []oncelog.Rejection `json:"rejections,omitempty"`
	SlowQueries []oncelog.SlowQuery `json:"slow_queries,omitempty"`

	// Vitals has the fields that GET /cluster shows, too.
	oncelog.Vitals
}

// Publishing describes how long a node's clients wait for their receipts.
type Publishing struct {
	// Latencies is a histogram of the durations of all publications since the node started.
	Latencies []uint64 `json:"latencies"`
	// GapTerm and Gap describe the last change of leader during which a publication was waiting.
	// GapTerm is the new leader's term. Gap is how long no waiting publication was acknowledged.
	GapTerm uint64        `json:"gap_term"`
	Gap     time.Duration `json:"gap"`
	// Waiting means that the current leader hasn't acknowledged anything yet, and a publication is
	// waiting.
	Waiting bool `json:"waiting"`
}

// Answer is the last status that a node has reported, and the time of the report.
type Answer struct {
	Status
	At time.Time
}

// recentLists returns the rejections and the slow queries that still apply at the time of the latest responses.
func (a *Answer) recentLists(asked time.Time) ([]oncelog.Rejection, []oncelog.SlowQuery) {
	rejections, queries := slices.Clone(a.Rejections), slices.Clone(a.SlowQueries)
	if asked.Sub(a.At) < maxRunningSilence {
		return rejections, queries
	}
	// A query may have killed its node, so it stays listed. But it must not seem to run forever.
	for i := range queries {
		queries[i].Running = false
	}
	oldest := asked.Add(-recent.Retention)
	rejections = slices.DeleteFunc(rejections, func(r oncelog.Rejection) bool { return r.At.Before(oldest) })
	return rejections, slices.DeleteFunc(queries, func(q oncelog.SlowQuery) bool { return q.At.Before(oldest) })
}

// maxRunningSilence is how long a silent node's queries still count as running. Heavy queries can delay its responses.
const maxRunningSilence = 10 * time.Second

// askStatus asks a node for its status.
func askStatus(ctx context.Context, c *rpc.Client, node uuid.UUID) (s Status, err error) {
	err = c.PostJSON(ctx, node, rpc.MethodStatus, struct{}{}, &s)
	return s, err
}

// statuses asks nodes for their status, concurrently. The result omits nodes that don't respond in
// time.
func statuses(ctx context.Context, c *rpc.Client, nodes []uuid.UUID, timeout time.Duration) map[uuid.UUID]Status {
	return statusesUntil(ctx, c, nodes, timeout, func(map[uuid.UUID]Status) bool { return false })
}

// statusesUntil is like statuses, but once the responses are enough, the other nodes only get statusTimeout.
func statusesUntil(
	ctx context.Context, c *rpc.Client, nodes []uuid.UUID, timeout time.Duration, isEnough func(map[uuid.UUID]Status) bool,
) map[uuid.UUID]Status {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex // guards answers
	answers := make(map[uuid.UUID]Status)
	hurry := sync.OnceFunc(func() { time.AfterFunc(statusTimeout, cancel) })
	if isEnough(answers) {
		hurry()
	}
	for _, id := range nodes {
		asking.Go(func() {
			s, err := askStatus(ctx, c, id)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[id] = s
			if isEnough(answers) {
				hurry()
			}
		})
	}
	asking.Wait()
	return answers
}

// callAt calls a node at an address. Gossip may have another address for the node.
func callAt(ctx context.Context, d *transport.Dialer, addr string, node uuid.UUID, m rpc.Method, in, out any) error {
	client := rpc.NewClient(func(ctx context.Context, node uuid.UUID) (net.Conn, error) {
		return d.DialAddr(ctx, node, addr, transport.KindCalls)
	})
	defer func() { _ = client.Close() }()
	return client.PostJSON(ctx, node, m, in, out)
}

// caughtUp reports whether a node has applied nearly all entries up to a commit index.
func (s Status) caughtUp(commit uint64) bool { return s.Applied+maxLag >= commit }

// hasRemoved reports whether a member has been removed from the configuration. at is a log index at
// which it was a member. Older configurations don't count, because they may be from before it was
// added.
func (s Status) hasRemoved(member uuid.UUID, at uint64) bool {
	// A status without any members says nothing about who was removed.
	return s.Applied >= at && len(s.Members) > 0 && !slices.Contains(s.Members, member)
}

// report returns what the status says about the log of a node.
func (s Status) report() lineage.Report {
	log := lineage.Report{Log: s.Cluster, YieldsTo: s.YieldsTo}
	for _, id := range s.Ancestors {
		log.Origins = append(log.Origins, datadir.Origin{Log: id})
	}
	// After a recovery, the node applies the last configuration only once there is a leader.
	members := s.Configured
	if len(members) == 0 { // the node runs an earlier version
		members = s.Members
	}
	for _, id := range members {
		log.Members = append(log.Members, datadir.Founder{ID: id})
	}
	return log
}

// isNew reports whether the node can be added to a cluster: it was never a member, and hasn't
// promised to belong to another cluster.
func (s Status) isNew(cluster uuid.UUID) bool {
	return !s.Joined && (s.Cluster == uuid.Nil || s.Cluster == cluster)
}

// MemberIDs returns the ids of the servers of a configuration.
func MemberIDs(c raft.Configuration) []uuid.UUID {
	ids := make([]uuid.UUID, len(c.Servers))
	for i, s := range c.Servers {
		ids[i] = serverID(s)
	}
	return ids
}

// serverID returns a server's id, which Raft stores as text, or uuid.Nil if it is invalid.
func serverID(s raft.Server) uuid.UUID {
	id, err := uuid.Parse(string(s.ID))
	if err != nil {
		return uuid.Nil
	}
	return id
}

package oncelog

import "time"

// Role is a node's role in the Raft cluster.
type Role string

// A node has one of these roles. [Member.RoleText] tells the kinds of Nonvoter apart.
const (
	Leader   Role = "leader"
	Follower Role = "follower"
	Nonvoter Role = "nonvoter"
)

// Liveness is the state of a node as the gossip protocol reports it.
type Liveness string

// A node has one of these states.
const (
	Alive  Liveness = "alive"
	Failed Liveness = "failed"
	Left   Liveness = "left"
)

// Cluster is the state of the cluster as one node sees it.
type Cluster struct {
	// ID is the cluster's UUID, or "" if the node doesn't belong to a cluster yet.
	ID string `json:"cluster_id"`
	// Leader is the leader's name, or "" if the leader is unknown.
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// Voters is the number of voting nodes. FailureTolerance is how many more of them can fail
	// before the cluster loses its majority. It's 0 if the majority is already lost.
	Voters           int `json:"voters"`
	FailureTolerance int `json:"failure_tolerance"`
	// MaxVoters is the leader's setting max-voters, which applies to the whole cluster. Without a leader, it's the
	// highest that a node has reported. It's 0 if the votes don't move.
	MaxVoters int      `json:"max_voters,omitzero"`
	Nodes     []Member `json:"nodes"`
	// TokenExpires is when the next token expires. It's the zero time if none does.
	TokenExpires time.Time `json:"token_expires_at,omitzero"`
	// RestingRules is how many retention rules rest, see [RetentionRule]. That includes each [MeterStatus.Paused].
	RestingRules int `json:"resting_rules,omitzero"`
	// SecondLog describes another log that accepts events that should be in this one. It's "" if
	// there is none.
	SecondLog string `json:"second_log,omitzero"`
	// LostChanges are the changes that a person must repeat in the log that continues, oldest first.
	LostChanges []LostChange `json:"lost_changes,omitempty"`
	// Backup is nil unless the nodes have the setting backup-to.
	Backup *BackupStatus `json:"backup,omitzero"`
	// BrokenLinks lists the pairs of voters that both run, but can't reach each other.
	BrokenLinks []BrokenLink `json:"broken_links,omitempty"`
	// HandoverWait is nil unless the leader should hand over because it's slow or can't reach a voter, but doesn't.
	HandoverWait *HandoverWait `json:"handover_wait,omitzero"`
	// SkippedUsage has the latest events of the last day that the meters couldn't measure, the latest first. The
	// node that responds forgets them when it restarts.
	SkippedUsage []SkippedUsage `json:"skipped_usage,omitempty"`
	// Health summarizes the other fields in words.
	Health Health `json:"health,omitzero"`
}

// Member is one node of the cluster.
type Member struct {
	// Name is the node's name for people, and ID is its UUID.
	Name   string   `json:"name"`
	ID     string   `json:"id"`
	Role   Role     `json:"role"`
	Status Liveness `json:"status"`
	// StandBy is set for a member that has no vote because of [Cluster.MaxVoters], and can get one while it's Level.
	// A [Nonvoter] that is neither a stand-by nor NonVoting is still joining, or has left.
	StandBy bool `json:"stand_by,omitzero"`
	// MaxVoters, FailureZone and NonVoting are the node's own settings. They are zero until it has responded.
	MaxVoters   int    `json:"max_voters,omitzero"`
	FailureZone string `json:"failure_zone,omitzero"`
	NonVoting   bool   `json:"non_voting,omitzero"`
	// HTTPAddr, RaftAddr and GossipAddr have the form host:port.
	HTTPAddr   string `json:"http_addr"`
	RaftAddr   string `json:"raft_addr"`
	GossipAddr string `json:"gossip_addr"`
	// SeenAt is when the node last responded. It's the zero time if it hasn't responded yet.
	SeenAt time.Time `json:"seen_at"`
	// AppliedIndex is the node's last applied index at SeenAt. Lag is how many log entries that is
	// behind the cluster's current commit index.
	AppliedIndex uint64 `json:"applied_index"`
	Lag          uint64 `json:"lag"`
	// Level reports whether the node responds and is close enough to the leader to vote.
	Level   bool   `json:"level"`
	Version string `json:"version"`
	// Clock is the time that the node's own clock showed at SeenAt. It's the zero time if that is
	// unknown.
	Clock time.Time `json:"clock,omitzero"`
	// DiskFree is the free space on the node's disk at SeenAt, in bytes.
	DiskFree uint64 `json:"disk_free_bytes"`
	// DiskLow reports whether the node rejects events because its disk is nearly full.
	DiskLow bool `json:"disk_low,omitzero"`
	// CertificateExpires is when the certificate for the node's API expires. It's the zero time if
	// the node generates its own certificates.
	CertificateExpires time.Time `json:"certificate_expires_at,omitzero"`
	// Secrets contains the public ids of the cluster secrets that the node accepts. The first is
	// the one that the node uses.
	Secrets []string `json:"secrets,omitempty"`
	// Problem explains why the node rejects events, can't vote or has stopped. It's "" if there's
	// no problem.
	Problem string `json:"problem,omitempty"`
	// CatchUp is how a node that doesn't respond would catch up if it returned now. It's "" for other nodes,
	// and if that is unknown.
	CatchUp CatchUp `json:"catch_up,omitempty"`
	// Slow is nil unless the node is much slower than another voter.
	Slow *Slowness `json:"slow,omitzero"`
	// SlowDisk is set if the node's disk is much slower than another voter's, but Slow names no fault, for example
	// because each majority has a slow disk.
	SlowDisk *Slowness `json:"slow_disk,omitzero"`
	// Rejections has the ten causes for which the node has last rejected events, the latest first.
	Rejections []Rejection `json:"rejections,omitempty"`
	// SlowQueries has up to five queries: the running ones, starting with the oldest, and then the latest that ended.
	SlowQueries []SlowQuery `json:"slow_queries,omitempty"`
	Vitals
}

// RoleText returns the node's role for people: "leader", "follower", "stand-by", "non-voting", "joining", or "none"
// after it has left.
func (m *Member) RoleText() string {
	switch {
	case m.Role != Nonvoter:
		return string(m.Role)
	case m.Status == Left:
		return "none"
	case m.NonVoting:
		return "non-voting"
	case m.StandBy:
		return "stand-by"
	}
	return "joining"
}

// CatchUp is how a node gets what it has missed.
type CatchUp string

// A node catches up in one of these ways.
const (
	// FromLog: the node gets only the entries of the Raft log that it has missed.
	FromLog CatchUp = "log"
	// FromCopy: the node gets a copy of the whole store.
	FromCopy CatchUp = "copy"
)

// Vitals is what a node reports about itself, and what the cluster's status passes on unchanged. The
// status that nodes exchange and [Member] both embed it, so a new field is only
// declared here, with its name in JSON. Nodes of earlier versions leave a new field out, so its zero
// value must mean "unknown".
//
// Older fields, such as [Member.DiskFree], can't move here: programs name them in struct literals.
type Vitals struct {
	// Index is nil if the node indexes no field.
	Index *IndexStatus `json:"index,omitzero"`
	// Columns is nil if the node keeps no columns.
	Columns *ColumnStatus `json:"columns,omitzero"`
	// Restored is set if the node's log comes from a backup or a recovery.
	Restored bool `json:"restored,omitzero"`
	// MemoryWarning names the settings to raise if a lack of memory slows the node down. Its wording can change.
	MemoryWarning string `json:"memory_warning,omitzero"`
	// KeyWarning explains why keys outlive their [RetentionRule.KeepKeys]. Only the leader sets it. Its wording can change.
	KeyWarning string `json:"key_warning,omitzero"`
	// StoreBytes is the size of the node's store on disk, including its index and its columns.
	StoreBytes uint64 `json:"store_bytes,omitzero"`
	// CopyLacksBytes is how much more free disk space the node would need if it had to get a full copy of the
	// store. It's 0 if a copy would fit, during a copy, and while the disk is nearly full.
	CopyLacksBytes uint64 `json:"copy_lacks_bytes,omitzero"`
	// RewriteLacksBytes is set while the node waits to purge erased events, or to free removed ones, because a backup
	// or a copy keeps its old files. It's how much more free disk space the node would need to continue now.
	RewriteLacksBytes uint64 `json:"rewrite_lacks_bytes,omitzero"`
	// Copy is nil unless the node is getting a full copy of the store.
	Copy *CopyStatus `json:"copy,omitzero"`
	// Conflicts is nil unless an event that the node has received in the last day was a conflict.
	Conflicts *ConflictStatus `json:"conflicts,omitzero"`
	// LatestKind is the number of the newest kind of command that the node knows. It grows with each feature that all
	// nodes must have, even between releases.
	LatestKind int `json:"latest_kind,omitzero"`
	// TestClock means that the node runs on a test clock, whose time is in [Member.Clock].
	TestClock bool `json:"test_clock,omitzero"`
}

// ConflictStatus lists events that weren't stored, because their event_id was in use with another payload. It leaves
// out webhooks, whose senders do that on purpose. A node forgets it when it restarts.
type ConflictStatus struct {
	// Topics has the ten topics with the latest conflicts, the latest first.
	Topics []TopicConflicts `json:"topics"`
}

// TopicConflicts describes the conflicts in one topic.
type TopicConflicts struct {
	Topic string `json:"topic"`
	// Count is the number of conflicts since the topic was added to the list.
	Count uint64 `json:"count"`
	// At is the time of the latest conflict, and Position is that of the stored event with the same event_id.
	At       time.Time `json:"at"`
	Position uint64    `json:"position"`
}

// IndexStatus reports how far a node's index has come. A node with columns builds both together, newest events
// first, so look at its [ColumnStatus] for the progress.
type IndexStatus struct {
	// Fields is the node's setting.
	Fields []string `json:"fields"`
	// From is the first position that retention has kept.
	From uint64 `json:"from"`
	// Through is the position up to which all events are indexed. Behind is how many events follow it.
	Through uint64 `json:"through"`
	Behind  uint64 `json:"behind"`
	// Absent lists the Fields that no recent event has, which may be misspelled.
	Absent []string `json:"absent,omitempty"`
}

// ColumnStatus reports how much of the log a node's columns cover. The node updates it once per second.
type ColumnStatus struct {
	// Fields is the node's setting.
	Fields []string `json:"fields"`
	// Covered and Uncovered count positions, starting at the first that retention has kept.
	Covered   uint64 `json:"covered"`
	Uncovered uint64 `json:"uncovered"`
	// Since is how far back the columns reach without a gap. They may still lack the newest events.
	Since uint64 `json:"since"`
	// Absent lists the Fields that no recent event has, which may be misspelled.
	Absent []string `json:"absent,omitempty"`
}

// Share returns the part of the log that is covered, from 0 to 1. An empty log counts as covered.
func (c *ColumnStatus) Share() float64 {
	if c.Uncovered == 0 {
		return 1
	}
	return float64(c.Covered) / float64(c.Covered+c.Uncovered)
}

// BackupStatus describes the backups that the nodes keep writing.
type BackupStatus struct {
	// Place is the setting backup-to, and Folder is the name of this log's folder there.
	Place  string `json:"place"`
	Folder string `json:"folder"`
	// A restore would have the events up to the position CopiedThrough, and all other changes up to the entry
	// CopiedEntry of the Raft log. CopiedEntry is 0 until the first full backup is stored.
	CopiedThrough uint64 `json:"copied_through"`
	CopiedEntry   uint64 `json:"copied_entry"`
	// LagSeconds is the age of the oldest change that isn't copied, or 0 if there is none.
	LagSeconds float64 `json:"lag_seconds"`
	// VerifiedAt is when the leader last read the recent segments back and found them intact, or zero.
	VerifiedAt time.Time `json:"verified_at,omitzero"`
	// Problem is why copying has been failing for a minute or for three rounds, whichever is longer. It also
	// reports a restored copy of this log that stores events too.
	Problem string `json:"problem,omitempty"`
	// Warning describes a more recent failure, or anything else that needs attention.
	Warning string `json:"warning,omitempty"`
}

// Unfenced describes a log after the request to let it continue instead of a related log.
type Unfenced struct {
	// Cluster is the log's id. InsteadOf is the log that it had yielded to, or "" if it wasn't
	// fenced.
	Cluster   string `json:"cluster_id"`
	InsteadOf string `json:"instead_of,omitzero"`
	// Accepting reports whether the log accepts events now, which also needs a majority.
	Accepting bool `json:"accepting"`
}

// LostChange is a change that a person has made, such as an erasure or a revoked token, but that
// only one of two related logs has. The cluster reports it until someone dismisses it.
type LostChange struct {
	// ID identifies the change in a request to dismiss it.
	ID string `json:"id"`
	// Log is the id of the log that has the change, and At is when it was made there.
	Log string    `json:"cluster_id"`
	At  time.Time `json:"at"`
	// Text says how to repeat the change, such as "revoke the token 5f3a9c01".
	Text string `json:"text"`
}

// Departure describes a node that has permanently left the cluster.
type Departure struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	// Voters and FailureTolerance describe the remaining cluster.
	Voters           int `json:"voters"`
	FailureTolerance int `json:"failure_tolerance"`
}

// Frame is the state of the cluster at one moment, as one node sees it. A node makes a frame every
// second.
type Frame struct {
	At time.Time `json:"at"`
	// Node is the name of the node that made the frame.
	Node    string  `json:"node"`
	Cluster Cluster `json:"cluster"`
	// Stats contains the statistics of Node. Its Topics are only those with the most events.
	// TopicCount is the number of all topics.
	Stats      Stats `json:"stats"`
	TopicCount int   `json:"topics"`
	// Consumers contains the durable consumers that need attention most, without their claims.
	// ConsumerCount is the number of all consumers.
	Consumers     []Consumer `json:"consumers,omitzero"`
	ConsumerCount int        `json:"consumer_count,omitzero"`
	// Sample is the newest sample of the [History].
	Sample Sample `json:"sample"`
	// Changes contains the changes since the previous frame.
	Changes []Change `json:"changes"`
	// AgreedIndex is the last applied index at which the digests of all responding nodes were
	// compared and equal. It's 0 before the first comparison.
	AgreedIndex uint64 `json:"agreed_index"`
	// AgreedEvents is how many events the log had at AgreedIndex.
	AgreedEvents uint64 `json:"-"`
	// Differences counts the comparisons in which the digests differed at the same index. It must
	// stay 0.
	Differences uint64 `json:"differences"`
	// Differ reports whether the digests differed in the last comparison.
	Differ bool `json:"differ"`
}

// Sample contains the figures for one second. Events are counted for the whole cluster.
type Sample struct {
	// Second is the time in seconds since 1970.
	Second int64 `json:"second"`
	// Commit is the highest commit index of any node at the end of the second.
	Commit     uint64 `json:"commit"`
	Stored     uint64 `json:"stored"`
	Duplicates uint64 `json:"duplicates"`
	// P50 and P99 are the median and the 99th percentile of the time that publishing took, on all
	// nodes together. They are 0 if nothing was published.
	P50 time.Duration `json:"p50"`
	P99 time.Duration `json:"p99"`
	// Leader is the leader's name, or "" if there was none.
	Leader string `json:"leader"`
}

// Change is something that happened to the cluster or to one of its nodes.
type Change struct {
	At   time.Time
	What ChangeKind

	// From, To, Why, Term and Gap are set for [LeaderChanged]. From and To are the names of the old
	// and the new leader. They are equal if a node lost the leadership and won it again.
	From string
	To   string
	Why  ChangeReason
	Term uint64
	// Gap is the longest time that one node's publishers had to wait without any acknowledgment, and Name is
	// that node. Gap is 0 if nobody had to wait at the nodes that responded.
	Gap time.Duration

	// Name is set for [NodeAway], [NodeBack] and [NodeLevel]: it's the node's name. For [LeaderChanged],
	// it's the node that has reported Gap. Behind is how many log entries the node had to catch up on.
	Name   string
	Behind uint64
}

// ChangeKind is the kind of a [Change].
type ChangeKind string

// A node records these kinds of changes.
const (
	// LeaderChanged: another node became the leader, or the same node did in a later term.
	LeaderChanged ChangeKind = "leads"
	// NodeAway: a node no longer responds. It may have stopped, or be cut off from the reporting node.
	NodeAway ChangeKind = "away"
	// NodeBack: a node responds again.
	NodeBack ChangeKind = "back"
	// NodeLevel: a node that came back is up to date.
	NodeLevel ChangeKind = "level"
)

// ChangeReason explains why a leader was replaced.
type ChangeReason string

// A leader is replaced for one of these reasons.
const (
	// LeaderEnded: the old leader's process ended.
	LeaderEnded ChangeReason = "ended"
	// LeaderSilent: no heartbeat of the old leader arrived before the timeout.
	LeaderSilent ChangeReason = "silent"
	// LeaderHanded: the old leader handed over the leadership.
	LeaderHanded ChangeReason = "handed"
	// LeaderNext: another reason, or an unknown one.
	LeaderNext ChangeReason = "next"
)

// History is what a node remembers: one sample for each of the last 900 seconds, and the last 64
// changes, the oldest first. There's no sample for a second in which the node wasn't running.
type History struct {
	Samples []Sample `json:"samples"`
	Changes []Change `json:"changes"`
}

// CopyStatus describes a full copy of the store that a node is getting from the leader.
type CopyStatus struct {
	Stage CopyStage `json:"stage"`
	// Bytes is the size of the whole copy.
	Bytes uint64 `json:"bytes"`
	// Done is the share of this stage that is done, from 0 to 1.
	Done float64 `json:"done"`
	// SecondsLeft estimates the rest of this stage. It's 0 if there is no estimate.
	SecondsLeft float64 `json:"seconds_left,omitzero"`
	// NeededBytes is the free disk space that ends the stage [CopyNoRoom].
	NeededBytes uint64 `json:"needed_bytes,omitzero"`
}

// CopyStage is what a node is doing with a copy. Later versions may add stages.
type CopyStage string

// The stages of a copy, in their order.
const (
	// CopyNoRoom: nothing is sent until the node's disk has room.
	CopyNoRoom CopyStage = "no_room"
	// CopyReceiving: the files are arriving.
	CopyReceiving CopyStage = "receiving"
	// CopyVerifying: the node reads all files before it uses them.
	CopyVerifying CopyStage = "verifying"
)

// Rejection counts the requests with events or holds that one node has rejected for one token, topic and reason. In a
// stream or a shipment of logs, it counts each rejected event. A node lists it for a day, or until it restarts.
type Rejection struct {
	// By is the name of the sender's token, or "anybody". From is the host of the latest sender.
	By   string `json:"by"`
	From string `json:"from"`
	// Topic is "" unless the node has decoded a valid one.
	Topic string `json:"topic,omitzero"`
	// Reason is a [ValidationError.Check], or else the code of the API's error, such as "invalid_event".
	Reason string `json:"reason"`
	Count  uint64 `json:"count"`
	// At is the time of the latest rejection.
	At time.Time `json:"at"`
}

// SlowQuery is a query that has taken at least two seconds, including the time to send its result.
type SlowQuery struct {
	// By is the name of the sender's token, or "anybody". From is the sender's host.
	By   string `json:"by"`
	From string `json:"from"`
	// Path is the documented pattern, such as "/meters/{name}/totals".
	Path string `json:"path"`
	// Seconds is how long the query has taken so far.
	Seconds float64 `json:"seconds"`
	Running bool    `json:"running,omitzero"`
	// At is when the query began.
	At time.Time `json:"at"`
}

// SkippedUsage is the latest event that a meter couldn't measure for one reason.
type SkippedUsage struct {
	Meter  string     `json:"meter"`
	Reason SkipReason `json:"reason"`
	// Position is the event's [Record.ID], and At is its [Record.ProcessedAt].
	Position uint64    `json:"position"`
	At       time.Time `json:"at"`
}

// SkipReason is why a meter couldn't measure an event.
type SkipReason string

// A meter skips usage for these reasons.
const (
	// SkipNoAmount: the event has no number for [Meter.Sum], so it adds nothing to the total.
	SkipNoAmount SkipReason = "no_amount"
	// SkipNoGroup: the event lacks the first field of [Meter.By], so it counts for the group null.
	SkipNoGroup SkipReason = "no_group"
	// SkipOverlong: a field of [Meter.By] has more than [MaxGroupBytes], so the event is left out.
	SkipOverlong SkipReason = "overlong"
)

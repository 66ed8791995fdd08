package oncelog

import "time"

// Stats contains the statistics of the log on one node. All values are from the same moment, after
// the node applied the entry AppliedIndex.
type Stats struct {
	// Received counts all acknowledged events: Received = Unique + Duplicates.
	Received   uint64 `json:"total_received_queued"`
	Unique     uint64 `json:"unique_processed_db"`
	Duplicates uint64 `json:"estimated_duplicate_dropped"`
	// Topics is sorted by name.
	Topics []TopicStats  `json:"topics_count"`
	Uptime time.Duration `json:"uptime_seconds"`
	// Conflicts counts the duplicates whose payload isn't byte for byte the stored one. That includes retries that
	// only spell it differently, whose receipts have no conflict. [Vitals.Conflicts] leaves those out.
	Conflicts uint64 `json:"conflicts"`
	// Node and Leader are names. Leader is "" if the leader is unknown.
	Node   string `json:"node"`
	Leader string `json:"leader"`
	// AppliedIndex is the index of the last applied entry of the Raft log. Term is the node's
	// current term.
	Term         uint64 `json:"term"`
	AppliedIndex uint64 `json:"applied_index"`
	// Digest is "sha256:" followed by 64 hexadecimal digits. Nodes with the same AppliedIndex have
	// the same digest.
	Digest string `json:"digest"`
	// Retained is how many of the unique events retention hasn't removed.
	Retained uint64 `json:"retained"`
}

// TopicStats contains the statistics of one topic.
type TopicStats struct {
	Topic string
	// Count is how many events were ever stored.
	Count uint64
	// FirstID is the position of the first event that retention hasn't removed, or 0 if there is
	// none. LastID is the position of the newest event.
	FirstID uint64
	LastID  uint64
	// Retained is how many events retention hasn't removed. Bytes is their total size.
	Retained uint64
	Bytes    uint64
	// ExpiredKeys is how many of the events have lost their keys, see [RetentionRule.KeepKeys].
	ExpiredKeys uint64
	// KeyHorizon is the greatest timestamp of any expired key, or zero. An event with an unknown key must be dated later.
	KeyHorizon time.Time
}

// Keys returns how many of the stored events still have their keys.
func (t TopicStats) Keys() uint64 { return t.Count - t.ExpiredKeys }

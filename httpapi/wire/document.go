package wire

import (
	"time"

	"github.com/oncelog/oncelog"
)

type statsDocument struct {
	Received     uint64               `json:"total_received_queued"`
	Unique       uint64               `json:"unique_processed_db"`
	Duplicates   uint64               `json:"estimated_duplicate_dropped"`
	Topics       []oncelog.TopicStats `json:"topics_count"`
	Uptime       time.Duration        `json:"uptime_seconds"`
	Conflicts    uint64               `json:"conflicts"`
	Node         string               `json:"node"`
	Leader       string               `json:"leader"`
	Term         uint64               `json:"term"`
	AppliedIndex uint64               `json:"applied_index"`
	Digest       string               `json:"digest"`
	Retained     uint64               `json:"retained"`
}

type topicDocument struct {
	Topic      string    `json:"topic"`
	Count      uint64    `json:"count"`
	FirstID    uint64    `json:"first_id"`
	LastID     uint64    `json:"last_id"`
	Retained   uint64    `json:"retained"`
	Bytes      uint64    `json:"bytes"`
	Keys       uint64    `json:"keys"`
	KeyHorizon time.Time `json:"key_horizon,omitzero"`
}

func newTopicDocument(t *oncelog.TopicStats) topicDocument {
	return topicDocument{t.Topic, t.Count, t.FirstID, t.LastID, t.Retained, t.Bytes, t.Keys(), t.KeyHorizon}
}

func (d *topicDocument) stats() oncelog.TopicStats {
	return oncelog.TopicStats{
		Topic: d.Topic, Count: d.Count, FirstID: d.FirstID, LastID: d.LastID, Retained: d.Retained, Bytes: d.Bytes,
		ExpiredKeys: d.Count - d.Keys, KeyHorizon: d.KeyHorizon,
	}
}

type clusterDocument struct {
	ID               string                 `json:"cluster_id"`
	Leader           string                 `json:"leader"`
	Term             uint64                 `json:"term"`
	Voters           int                    `json:"voters"`
	FailureTolerance int                    `json:"failure_tolerance"`
	Nodes            []oncelog.Member       `json:"nodes"`
	TokenExpires     time.Time              `json:"token_expires_at,omitzero"`
	RestingRules     int                    `json:"resting_rules,omitzero"`
	SecondLog        string                 `json:"second_log,omitzero"`
	LostChanges      []oncelog.LostChange   `json:"lost_changes,omitempty"`
	Backup           *oncelog.BackupStatus  `json:"backup,omitzero"`
	BrokenLinks      []oncelog.BrokenLink   `json:"broken_links,omitempty"`
	HandoverWait     *oncelog.HandoverWait  `json:"handover_wait,omitzero"`
	SkippedUsage     []oncelog.SkippedUsage `json:"skipped_usage,omitempty"`
	Health           oncelog.Health         `json:"health,omitzero"`
}

func (*clusterDocument) inMilliseconds() {}

type lostChangeDocument struct {
	ID   string    `json:"id"`
	Log  string    `json:"cluster_id"`
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

func (*lostChangeDocument) inMilliseconds() {}

type healthDocument struct {
	Tone   oncelog.Tone `json:"tone"`
	Text   string       `json:"text"`
	Advice string       `json:"advice"`
}

type departureDocument struct {
	Name             string `json:"name"`
	ID               string `json:"id"`
	Voters           int    `json:"voters"`
	FailureTolerance int    `json:"failure_tolerance"`
}

type memberDocument struct {
	Name               string              `json:"name"`
	ID                 string              `json:"id"`
	Role               oncelog.Role        `json:"role"`
	Status             oncelog.Liveness    `json:"status"`
	HTTPAddr           string              `json:"http_addr"`
	RaftAddr           string              `json:"raft_addr"`
	GossipAddr         string              `json:"gossip_addr"`
	SeenAt             time.Time           `json:"seen_at"`
	AppliedIndex       uint64              `json:"applied_index"`
	Lag                uint64              `json:"lag"`
	Level              bool                `json:"level"`
	Version            string              `json:"version"`
	Clock              time.Time           `json:"clock,omitzero"`
	DiskFree           uint64              `json:"disk_free_bytes"`
	DiskLow            bool                `json:"disk_low,omitzero"`
	CertificateExpires time.Time           `json:"certificate_expires_at,omitzero"`
	Secrets            []string            `json:"secrets,omitempty"`
	Problem            string              `json:"problem,omitempty"`
	CatchUp            oncelog.CatchUp     `json:"catch_up,omitempty"`
	Slow               *oncelog.Slowness   `json:"slow,omitzero"`
	SlowDisk           *oncelog.Slowness   `json:"slow_disk,omitzero"`
	Rejections         []oncelog.Rejection `json:"rejections,omitempty"`
	SlowQueries        []oncelog.SlowQuery `json:"slow_queries,omitempty"`
	oncelog.Vitals
}

func (*memberDocument) inMilliseconds() {}

// AppendStats appends the log's statistics.
func AppendStats(dst []byte, s *oncelog.Stats) ([]byte, error) { return appendDocument(dst, s) }

// DecodeStats decodes the text written by AppendStats.
func DecodeStats(text []byte) (oncelog.Stats, error) { return decode[oncelog.Stats](text) }

// AppendTopics appends the list of topics.
func AppendTopics(dst []byte, topics []oncelog.TopicStats) ([]byte, error) {
	return appendDocument(dst, topics)
}

// DecodeTopics decodes the text written by AppendTopics.
func DecodeTopics(text []byte) ([]oncelog.TopicStats, error) {
	return decode[[]oncelog.TopicStats](text)
}

// AppendCluster appends the state of the cluster.
func AppendCluster(dst []byte, c *oncelog.Cluster) ([]byte, error) { return appendDocument(dst, c) }

// DecodeCluster decodes the text written by AppendCluster.
func DecodeCluster(text []byte) (oncelog.Cluster, error) { return decode[oncelog.Cluster](text) }

// AppendDeparture appends the response to the request to remove a node.
func AppendDeparture(dst []byte, d *oncelog.Departure) ([]byte, error) {
	return appendDocument(dst, d)
}

// DecodeDeparture decodes the text written by AppendDeparture.
func DecodeDeparture(text []byte) (oncelog.Departure, error) { return decode[oncelog.Departure](text) }

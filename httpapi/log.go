package httpapi

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Log is everything that a [Server] needs from its node. Only package node implements it, and any release can add methods.
//
// All methods are safe for concurrent use, and return soon after their context ends. Their errors wrap the errors of
// package oncelog. Any other error is sent as an internal error with an unknown outcome.
type Log interface {
	Publisher
	Reader
	Operator
	Eraser
	Holds
	timekeeper
	recorder
	// IsLeader reports whether this node is the leader, as far as it knows. It never waits.
	IsLeader() bool
	// IsSlow reports whether another node would respond much sooner. It never waits.
	IsSlow() bool
}

// Publisher stores valid events.
//
// The caller may reuse the slice of events after a call has returned. A call that accepts the
// events may clear the slice to release memory. The strings and payloads never change and may be
// kept, but they keep the memory of other events alive, see [wire.Decoder].
type Publisher interface {
	// Admit reports whether a publication of about size bytes (0 if unknown) with the given timeout
	// would be accepted now. So the server doesn't read and decode a large body only to reject it.
	// Admit returns nil, an [oncelog.ErrQueueFull] or another error of Publish. It never waits.
	Admit(size int64, timeout time.Duration) error
	// Publish returns one receipt per event, in the same order, once a quorum has all events on
	// disk. An error means that nothing was stored, unless it is an [oncelog.ErrOutcomeUnknown].
	// The pointers of an [oncelog.ValidationError] begin with the index of the event, as in
	// "/3/topic". After such an error, the slice is unchanged.
	Publish(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error)
	// Enqueue returns once the events are in the node's memory. They can still be lost.
	Enqueue(ctx context.Context, events []oncelog.Event) error
	// PublishWebhook is like Publish, for an event from an inbox. It doesn't enforce
	// schemas, because the sender can't fix the payload, and often doesn't retry.
	PublishWebhook(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error)
	// Continued returns the context for publishing more events of a request whose first events are stored. An overload
	// doesn't turn them away, because their sender would have to start over.
	Continued(ctx context.Context) context.Context
	// RefundAs returns a result for each refund of a valid batch. If mayRead returns an error for an affected meter, the
	// batch fails with that error. After an [oncelog.ErrOutcomeUnknown], the results show the refunds that are known to be stored.
	RefundAs(ctx context.Context, b oncelog.RefundBatch, mayRead func(*oncelog.Meter) error) ([]oncelog.RefundResult, error)
}

// Reader reads stored events.
type Reader interface {
	// Events returns the records that match q, in its order. An error ends the sequence. A record
	// is valid until the next one is yielded. If a query with conditions or searches reaches its
	// deadline, the error is an [*oncelog.UnfinishedError].
	Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error]
	// CheckRemoved returns an [oncelog.ErrTrimmed] if retention has removed events that were probably in q's time range.
	// It doesn't wait for a quorum.
	CheckRemoved(ctx context.Context, q oncelog.Query) error
	// Await waits until q may select an event with an id above after, or until ctx ends, which
	// isn't an error. It then returns the id of the newest event. A stale read returns all events
	// up to that id. An error means that this node may no longer receive new events.
	Await(ctx context.Context, q oncelog.Query, after uint64) (last uint64, err error)
	// Stats returns the log's statistics.
	Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error)
	// Scan computes the totals of the events that this node has, without waiting for a quorum, and
	// calls use with them. It returns the error of use. The rows are not in totals.Rows: use can read
	// them from rows until it returns, and each row is valid until the next one is yielded. So a
	// large result exists only once, and counts toward the memory limit until it has been sent.
	//
	// The server has validated a, and has set a.Before to at most the position after the newest
	// event. It also checks a.Log and a.Expect, and sets the totals' Log, Through and Permalink.
	Scan(ctx context.Context, a oncelog.Aggregation, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error) error
	// Review returns the warnings from comparing a query with the events that this node has.
	Review(ctx context.Context, a oncelog.Aggregation, visible oncelog.TopicPatterns, purpose query.Purpose) ([]oncelog.Warning, error)
	// AsOneRead returns the context for a read that searches in several calls of Events, one at a time. The node then
	// knows that the read is large, even if each call is small.
	AsOneRead(ctx context.Context) context.Context
	// Epoch returns a text that changes with the log's id, and with each erasure that this node has applied.
	Epoch() string
}

// Operator manages the cluster.
type Operator interface {
	// Cluster returns the state of the cluster as this node sees it.
	Cluster(ctx context.Context) (oncelog.Cluster, error)
	// Watch returns the history that this node remembers, and then frames until ctx ends. The last
	// frame comes immediately, and then each new one. A slow caller skips frames, but gets the
	// changes in them with the newest frame.
	Watch(ctx context.Context) (oncelog.History, iter.Seq[oncelog.Frame])
	// Ready returns nil if the node knows a leader, is up to date and has a vote. Otherwise the error
	// describes the reason.
	Ready(ctx context.Context) error
	// Backup returns a backup of the whole log and its exact size in bytes. The caller must close
	// it. The server requests only one backup at a time. timeout limits the wait for a majority and for erasures,
	// but not the purge of what retention has removed.
	Backup(ctx context.Context, c oncelog.Consistency, timeout time.Duration) (content io.ReadCloser, size int64, err error)
	// TransferLeadership makes the node named to the leader, or any other node if to is "". It
	// returns the new leader's name when the transfer is complete.
	TransferLeadership(ctx context.Context, to string) (leader string, err error)
	// Leave permanently removes a node, given by its name or id, from the cluster. With force, it
	// even removes a node that doesn't respond. It returns an [oncelog.ErrRefused] if the cluster
	// would lose its majority.
	Leave(ctx context.Context, node string, force bool) (oncelog.Departure, error)
	// Retention returns the retention rules, sorted by topic.
	Retention(ctx context.Context) ([]oncelog.RetentionRule, error)
	// SetRetention sets the retention rule of a topic. It returns an [oncelog.ErrRefused] if there
	// are too many rules.
	SetRetention(ctx context.Context, rule oncelog.RetentionRule) error
	// RemoveRetention removes the retention rule of a topic. It returns an [oncelog.ErrNotFound] if
	// there is none.
	RemoveRetention(ctx context.Context, topic string) error
	// RetentionCutoff returns the position of the first event that a rule with this age would keep now.
	RetentionCutoff(ctx context.Context, age time.Duration) (uint64, error)
	// KeepKeys returns how long the keys of a topic are kept, or 0 if they never expire.
	KeepKeys(ctx context.Context, topic string) (time.Duration, error)
	// FutureDates returns the topics whose keys a first rule with keep-keys couldn't let expire in time.
	FutureDates(ctx context.Context, topics oncelog.TopicPatterns) (map[string]time.Time, error)
	// Unfence lets a fenced log continue after all. Without force, it returns an [oncelog.ErrRefused]
	// while the other log is accepting events.
	Unfence(ctx context.Context, force bool) (oncelog.Unfenced, error)
	// Dismiss stops reporting the lost changes with these ids, and returns the remaining changes.
	Dismiss(ctx context.Context, ids []string) ([]oncelog.LostChange, error)
}

// Consumers manages the durable consumers of the cluster. It returns errors of package oncelog: an
// [oncelog.ErrNotFound] if the consumer doesn't exist, and an [oncelog.ValidationError] with pointers into
// the request's body.
type Consumers interface {
	// ConsumerSettings returns the settings of a consumer. It waits only if this node doesn't know
	// the consumer.
	ConsumerSettings(ctx context.Context, name string) (oncelog.ConsumerSettings, error)
	// PutConsumer creates or changes a consumer. It returns an [oncelog.ErrFixed] if the key or the
	// number of lanes would change, and an [oncelog.ErrCursorAhead] if the start is after the end
	// of the log.
	PutConsumer(
		ctx context.Context, name string, s oncelog.ConsumerSettings,
	) (c oncelog.Consumer, created bool, err error)
	// Consumers returns all consumers, sorted by name, without their claims.
	Consumers(ctx context.Context) ([]oncelog.Consumer, error)
	Consumer(ctx context.Context, name string) (oncelog.Consumer, error)
	RemoveConsumer(ctx context.Context, name string) error
	// Claim gives a worker events. The result is empty if there were none in time.
	Claim(ctx context.Context, name string, r wire.ClaimRequest) (wire.Claimed, error)
	// Ack returns [oncelog.ErrClaimLost] if the claim has ended.
	Ack(ctx context.Context, name string, a wire.Ack) (wire.Acked, error)
	// SeekConsumer ends all claims and continues after an event. after has the same meaning as
	// [oncelog.ConsumerSettings.After].
	SeekConsumer(ctx context.Context, name string, after uint64) (oncelog.Consumer, error)
	// DeadLetters returns up to limit dead letters with ids above after, sorted by id.
	DeadLetters(ctx context.Context, name string, after uint64, limit int) ([]oncelog.DeadLetter, error)
	RemoveDeadLetter(ctx context.Context, name string, id uint64) error
	// RetryDeadLetters gives dead letters back to the workers, or all of them if ids is empty. It also wakes the postponed
	// events among the ids.
	RetryDeadLetters(ctx context.Context, name string, ids []uint64) (oncelog.Retried, error)
	// RemoveDeadLetters removes all dead letters, and returns their number.
	RemoveDeadLetters(ctx context.Context, name string) (uint64, error)
	// Job returns what a consumer has done with an event.
	Job(ctx context.Context, name string, id uint64) (oncelog.Job, error)
	// PauseConsumer pauses a consumer, or resumes it if isPaused is false.
	PauseConsumer(ctx context.Context, name string, isPaused bool) (oncelog.Consumer, error)
	// DefineConsumer is PutConsumer, but returns an [oncelog.ErrUnauthorized] instead of changing which
	// events an existing consumer gets.
	DefineConsumer(ctx context.Context, name string, s oncelog.ConsumerSettings) (oncelog.Consumer, bool, error)
}

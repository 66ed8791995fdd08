package httpapi

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
)

// Log is the log that a [Server] serves. All methods must be safe for concurrent use, and must
// return soon after their context ends. Their errors should wrap the errors of package oncelog. Any
// other error is sent as an internal error with an unknown outcome.
type Log interface {
	Publisher
	Reader
	Operator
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
}

// WebhookPublisher is an optional interface of a [Log]. Without it, webhooks go to Publish.
type WebhookPublisher interface {
	// PublishWebhook is like [Publisher.Publish], for an event from an inbox. It must not enforce
	// schemas, because the sender can't fix the payload, and often doesn't retry.
	PublishWebhook(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error)
}

// Reader reads stored events.
type Reader interface {
	// Events returns the records that match q, in its order. An error ends the sequence. A record
	// is valid until the next one is yielded.
	Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error]
	// Await waits until q may select an event with an id above after, or until ctx ends, which
	// isn't an error. It then returns the id of the newest event. A stale read returns all events
	// up to that id. An error means that this node may no longer receive new events.
	Await(ctx context.Context, q oncelog.Query, after uint64) (last uint64, err error)
	// Stats returns the log's statistics.
	Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error)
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
	// it. The server requests only one backup at a time.
	Backup(ctx context.Context, c oncelog.Consistency) (content io.ReadCloser, size int64, err error)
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
}

// Consumers manages the durable consumers of the cluster. It returns errors of package oncelog: an
// [oncelog.ErrNotFound] if the consumer doesn't exist, an [oncelog.ErrNotReady] while a node of the
// cluster doesn't support consumers, and an [oncelog.ValidationError] with pointers into the
// request's body.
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
	Claim(ctx context.Context, name string, r oncelog.ClaimRequest) (oncelog.Claimed, error)
	// Ack returns [oncelog.ErrClaimLost] if the claim has ended.
	Ack(ctx context.Context, name string, a oncelog.Ack) (oncelog.Acked, error)
	// SeekConsumer ends all claims and continues after an event. after has the same meaning as
	// [oncelog.ConsumerSettings.After].
	SeekConsumer(ctx context.Context, name string, after uint64) (oncelog.Consumer, error)
	// DeadLetters returns up to limit dead letters with ids above after, sorted by id.
	DeadLetters(ctx context.Context, name string, after uint64, limit int) ([]oncelog.DeadLetter, error)
	RemoveDeadLetter(ctx context.Context, name string, id uint64) error
}

// Package oncelog defines the types of a replicated event log that stores every event exactly once.
// It opens no connections: to publish or read events, pass these types to a client.
//
// # Packages
//
// Most programs import only the first two of these four packages:
//
//   - This package has the events, queries, results and errors that the others share.
//   - [github.com/oncelog/oncelog/httpapi/client] publishes to a cluster, and reads from it. Start there.
//   - [github.com/oncelog/oncelog/cluster/clustertest] starts a real cluster in a test, and breaks it on demand.
//   - [github.com/oncelog/oncelog/node] runs a node inside your program.
//
// The module's guide docs/go.md shows how to get started. The sections below group the main types by task.
//
// # Publish events
//
//   - [NewEvent] creates an [Event] for the client's Publish method. The event's topic and event_id form its [Key], and
//     the log stores at most one event per key.
//   - A [Receipt] has the event's position in the log, and a [Status] that reports whether the event was new.
//   - After an [ErrOutcomeUnknown], the event may be stored. Retry with the same Event.
//
// Keys are case-sensitive, and aren't normalized. A timestamp must fit into 64-bit nanoseconds since
// 1970, so it's stored exactly. The log stores each payload as one JSON object without white space
// between its tokens, which [Event.Validate] doesn't check.
//
// # Read events and totals
//
//   - A [Query] selects stored events, and returns each as a [Record].
//   - An [Aggregation] counts events, and applies each [Function], such as a sum, to their fields. It returns
//     [Totals], with a [Row] for each group and window.
//   - [Consistency] sets how recent a result must be.
//   - A [Warning] points out a likely mistake in a valid query.
//
// # Process events with workers
//
//   - [ConsumerSettings] define a consumer, whose workers share its events. [Consumer] reports its progress.
//   - A worker gets each event as a [Delivery]. If the work fails, [RetryAfter], [NotTried] and [GiveUp] control
//     what happens next.
//   - A [DeadLetter] is an event that a consumer stopped retrying.
//
// # Measure and limit usage
//
//   - A [Meter] is an aggregation that the cluster keeps up to date. [MeterQuery] selects its rows, [MeterStatus]
//     describes it, and [MeterChange] changes it.
//   - [Limits] make the log refuse an event that would take a meter's total above a limit. The error is
//     an [OverLimitError].
//   - A [Hold] reserves an amount before you do the work, and a [HoldReceipt] confirms the reservation.
//   - [Thresholds] make a meter store a [Notice] when an event crosses one of them.
//
// # Keep balances
//
//   - A [Balance] is what a customer may still spend: credit, and what is left of each [Allowance].
//   - A [Refund] takes back what an event charged.
//   - [StatementQuery] selects a monthly [Statement], and [HistoryQuery] selects a [BalanceHistory], which explains
//     a balance event by event.
//
// # Control what the log keeps
//
//   - A [Schema] defines which payloads a topic accepts.
//   - A [RetentionRule] limits how long a topic keeps its events and keys.
//   - An [Erasure] erases events, and a [Forgetting] removes a meter's rows.
//
// # Monitor a cluster
//
//   - [Cluster] describes each node as a [Member].
//   - A [Frame] is the cluster's state at one moment, and its [Health] sums it up in words.
//   - [Stats] and [TopicStats] count the events.
//   - [Audit] lists who changed what.
//
// # Errors
//
// Test errors with [errors.Is]. Some have details, which [errors.As] finds: for example, an
// [ErrInvalid] is a [*ValidationError] that lists the invalid fields.
package oncelog

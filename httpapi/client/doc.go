// Package client publishes and reads the events of an oncelog cluster.
//
// Give [New] the addresses of all nodes, and share the [Client] among all goroutines:
//
//	log, err := client.New([]string{"10.0.0.1:8080", "10.0.0.2:8080", "10.0.0.3:8080"})
//	…
//	event, err := oncelog.NewEvent("order", order)
//	…
//	receipt, err := log.Publish(ctx, event)
//
// These are the methods that most programs need:
//
//   - [Client.Publish] stores an event once, however often you publish it.
//   - [Client.Hold] reserves an amount under a limit before you do the work.
//   - [Client.Events] reads the events that match a query.
//   - [Client.Follow] reads them, and then waits for new ones.
//   - [Client.Page] reads one page of them, and returns a cursor for the next.
//   - [NewView] keeps a state in memory that is computed from them, and is current at each read.
//   - [Client.Aggregate] counts them, and sums their fields.
//   - [Client.Consumer] returns a consumer, whose position the cluster keeps. [Consumer.Run] passes its events to a
//     function. Any number of processes can share them.
//
// The client publishes to the leader once a response has shown which node that is. It sends large
// batches and all other requests to the nodes in turn.
//
// # Timeouts and retries
//
// If a node doesn't respond, or can't serve a request now, the client tries the next node until the
// call succeeds or its time is over:
//
//   - The deadline of the context limits one call.
//   - [WithTimeout] limits every call, whatever its context is.
//   - With neither of them, a call ends after a minute.
//   - [WithPatience] limits how long one node can be silent before the client tries the next. The
//     default suits almost every program.
//
// These limits are for getting a response. A stream, such as that of Follow, lasts as long as its
// context, and so do a backup and a node's scan for a filter or an aggregation.
//
// A node that is frozen or cut off from the others delays the calls in progress by about 2 s. While a
// node is silent, the client checks it with GET /readyz. If only other nodes are ready, the calls move
// there, and the node gets no more calls until it's ready again.
//
// If a node says that it's much slower than the others, the client sends that node's share of the calls to
// the other nodes for a minute. The slow node still gets the retries, and its share of stale reads and of calls
// that can't be retried. Open streams stay where they are. A non-voting node always says that it's slow.
//
// Retries never store an event twice. If only the response was lost, the receipt of the retried
// event reports a duplicate. A call that isn't safe to repeat, such as [Client.SeekConsumer], is
// only retried if the first attempt had no effect. [WithLogger] logs the retries, and
// [WithoutRetries] turns them off.
//
// # Errors
//
// Test errors with [errors.Is]:
//
//   - [oncelog.ErrOutcomeUnknown]: the event may be stored. Publish the same event again to find out.
//   - [oncelog.ErrConflict] and [oncelog.ErrOverLimit]: the log has another payload for the event's key, or a
//     limit has refused the event. In a batch, the other events may be stored: see [BatchError].
//   - [oncelog.ErrUnauthorized] and [oncelog.ErrForbidden]: the token is missing or invalid, or
//     doesn't allow the request.
//   - [oncelog.ErrUnavailable]: no node could serve a read in time.
//
// If a publication returns any error other than an [oncelog.ErrOutcomeUnknown], the event isn't
// stored. [Retryable] reports whether the same call may succeed later. [errors.As] finds a
// [*wire.Problem] with the details if a node has rejected the request.
//
// # Examples
//
// [Client.Publish], [Client.Hold], [Consumer.Run] and [NewView] each have an example in this package's
// example_test.go. The module's folder docs/examples/client has more, which start their own nodes.
package client

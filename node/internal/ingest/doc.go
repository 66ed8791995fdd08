// Package ingest combines many small events into a few large entries of the Raft log. Each commit
// waits for the disk: a small one for one sync in the journal, and a large one for two in bbolt. An
// entry's events share that cost, so large entries store more events per second.
//
// Events pass through two stages. On the node that received them, a [Proposer] combines the events
// of all requests into batches, and resends each batch until the leader has responded. On the
// leader, a [Sequencer] combines the batches of all nodes into entries. Events that arrive while
// others are in flight go into the next batch or entry.
//
// Operations, which change tokens, retention and consumers, take the same path. In a Proposer, they
// have their own queue and batches, so operations and events don't compete for space. Holds and
// releases share the queues of events, but have their own batches too.
//
// Terms, from small to large:
//   - A piece is the part of a request's events that can be in flight at a time. A request submits its
//     next piece once the previous one is stored.
//   - A batch is one or more pieces that a node sends together. Its session and number identify it.
//   - A command is the encoded form of batches. A [Proposer] submits one command for each batch.
//   - An entry of the Raft log contains one command, which the [Sequencer] joins from the submitted ones.
//   - A request is promised if its publisher got 202, and doesn't wait for the result.
//   - Pieces and batches are in flight from their first attempt until they have a result.
//
// These rules decide how large an entry gets, and when the Sequencer sends it:
//   - Batches and entries are full at 512 KiB ([raftfsm.MaxCommandBytes]), because Raft is fastest with a
//     few entries of about that size.
//   - A piece can have up to 2 MiB, because a large request waits for one commit per piece. A piece of
//     more than 512 KiB gets a batch and an entry of its own.
//   - A full entry can't grow, so it's sent immediately. Up to eight entries can be in flight, which lets
//     their commits overlap.
//   - A smaller entry keeps growing until no other entry is in flight, as in Nagle's algorithm (RFC 896).
//     So entries grow with the load, and a lone publisher never waits for a timer.
//   - If the last commit carried many small events, the next entry also waits up to 2 ms for their
//     publishers to send more. Otherwise, the publishers would split into groups that take turns, and each
//     group would pay for a commit. A lone command causes no wait, and neither do a client's holds and settlements (gather.go).
//   - If all followers are far away, waiting for an entry in flight would add a long round trip. Up to 16
//     entries can then be in flight, including small ones. Package consensus measures the distance.
//
// These rules keep small requests from waiting behind bulk:
//   - A request is a check if it's one piece below 64 KiB with limits, holds or [MarkUrgent]. Checks are small, and so
//     are other requests below 8 KiB. A node marks its commands with their class (class.go).
//   - In a Proposer, small and large requests have separate queues, each with its own batches in flight. Small requests
//     have a reserve of memory. Beyond that, they must leave room for the retry of a large request that didn't fit (memory.go).
//   - A small request only waits for the large promised requests that its node has accepted earlier.
//   - All queues share the numbers of their batches. If many batches overtake a large one, they pause for a
//     moment, so that the numbers last.
//   - For a second after each check, the Sequencer gives small commands a track of their own, which follows the
//     rules above. Large commands are then paced instead, unless the followers are far away: the state machine
//     gets one entry at a time, and rests after each (pacing.go). So a check waits for about one large entry.
//
// A slow state machine may have to read the disk for each new event. So each node measures how fast it applies large
// entries, and the limits above shrink with that rate: a batch or an entry has at most a quarter of a second of work,
// unless it's one piece, and the log about a second (rate.go). Until the rate is known, one large batch goes ahead, which
// costs the first burst after an idle time a commit or two.
//
// All other requests wait on their own node. admission.go has the rules for rejecting them, and an example.
//
// Guarantees:
//   - The positions of a request's events follow their order in the request. If only a part of a request
//     is stored, it is always the first part.
//   - A request comes after those whose result had arrived before it was sent. A small request also comes after
//     the large ones that its node had promised. Other requests can overtake each other.
//   - A retried batch keeps its session and number, so the state machine applies it only once. There are two
//     exceptions: the batch gets a new session if the state machine has rejected its own, and it may get a
//     new number while it waits for disk space.
//   - An [oncelog.ErrNotApplied] or [oncelog.ErrDiskFull] means that the events aren't stored and never
//     will be. If they may have been stored, the error is an [oncelog.ErrOutcomeUnknown].
//   - The memory for events and operations is bounded. A request that doesn't fit, or that has waited for too
//     long, fails with an [oncelog.ErrQueueFull]. Nothing of it has left the node then.
//
// The package doesn't validate events. The function passed to [NewProposer] finds and contacts the
// leader, and the function passed to [NewSequencer] commits entries. Package raftfsm makes sure
// that a batch is applied only once.
package ingest

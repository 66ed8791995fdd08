// Package lineage decides which of two related logs accepts events.
//
// Two logs are related if one was restored or recovered from the other, or both from a third one.
// Only one of them should accept events, because readers of one log miss what is published to the
// other. The log that yields is fenced: it accepts nothing until a person lifts the fence. Unrelated logs
// that are linked by a join address only report each other.
//
// rules.go decides between two logs. A [State] applies these rules on one node, and keeps the facts
// that they need (facts.go). The package does no I/O and reads no clock: its user carries the
// messages, and writes [State.Facts] to disk before anyone can see their effect.
//
// Guarantees:
//   - A fence is permanent, so a node sets one only for reasons that a late message or a node that is
//     behind can't feign. Where it isn't sure, it waits.
//   - No report makes a node forget an origin, an event or a fence of another log.
//   - A manual change that a related log reports, and this log lacks, is shown until a person
//     dismisses it (changes.go).
//   - A log that is accepting events is only fenced if it's a restored log without events of its own,
//     or a single node in the place of another log's member.
//   - No other log can keep a log waiting for longer than [Patience] without fencing it.
//
// Logs that can't reach each other both accept events, unless one finds the other in the backups when it starts.
package lineage

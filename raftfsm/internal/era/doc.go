// Package era decides when a topic's dedup keys expire. It reads no clock and no disk.
//
// An era has the keys that a topic got between two entries of the Raft log. Its number replaces the topic's id in
// these keys, so the store can drop them as one range. The horizon is the greatest timestamp of any dropped key. With
// a keep-keys of 4 days, this is a topic on day 7:
//
//	day  0         2         4         6    7
//	     | dropped |  closed |  closed | current
//	               ^ horizon
//
// Two promises follow, and neither depends on a clock being right:
//
//   - A retry within keep-keys finds its key, because an era is only dropped that long after its end, by the log's
//     own time.
//   - A later retry with the original timestamp is never stored. Its key is still there, or its timestamp is at or
//     before the horizon, where unknown keys are rejected.
//
// The clocks only keep the horizon far enough in the past for new events to pass.
//
// The leader proposes each [Change] (plan.go), and all nodes apply it to their [History]. A change may arrive late or
// twice, so it does nothing unless it still fits. What a change does is part of the log's format, but when the leader
// proposes it is not.
package era

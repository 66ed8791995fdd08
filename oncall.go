package oncelog

import "time"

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

// Audit lists the latest changes that were made through the API.
type Audit struct {
	// Changes has up to 100 changes of each node, newest first.
	Changes []AuditedChange `json:"changes"`
	// Missing names the members whose changes are left out, because they didn't respond, or run version 0.9.0 or earlier.
	Missing []string `json:"missing"`
}

// AuditedChange says who has changed something, and through which node.
type AuditedChange struct {
	At   time.Time `json:"at"`
	Node string    `json:"node"`
	// By is the name of the sender's token, or "anybody". From is the sender's host.
	By   string `json:"by"`
	From string `json:"from"`
	// Action is the message of the line in the node's output, such as "meter removed". It ends in "(outcome unknown)" if the
	// request has failed, but may still have taken effect.
	Action string `json:"action"`
	// Subject is the meter, the topic, the consumer, the node or the token's id. It's "" for other changes.
	Subject string `json:"subject,omitzero"`
}

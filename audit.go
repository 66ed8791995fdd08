package oncelog

import "time"

// Audit lists the latest changes that were made through the API.
type Audit struct {
	// Changes has up to 100 changes of each node, newest first.
	Changes []AuditedChange `json:"changes"`
	// Missing names the members whose changes are left out, because they didn't respond.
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

package wire

import (
	"time"

	"github.com/oncelog/oncelog"
)

// Cutoff has the position of the first event that a retention rule would keep.
type Cutoff struct {
	FirstID uint64 `json:"first_id"`
}

// KeepKeys says after how long a topic's keys can expire.
type KeepKeys struct {
	KeepKeys time.Duration `json:"keep_keys_seconds,omitzero"`
}

// FutureDates has the greatest timestamps of some topics.
type FutureDates struct {
	Topics map[string]time.Time `json:"topics"`
}

// ErasedPosition has the position of an erased event.
type ErasedPosition struct {
	ID uint64 `json:"id"`
}

// SchemaChange is the response to the request to set or remove a schema.
type SchemaChange struct {
	Topic string `json:"topic"`
	// Pending has the names of the nodes that haven't applied the change yet.
	Pending []string `json:"pending"`
	// Warnings has the places where a new schema probably doesn't check what its author thinks.
	Warnings []oncelog.Warning `json:"warnings,omitempty"`
}

package consumer

import "time"

// These limits and defaults are part of the log's format: nodes of different versions must apply an
// entry in the same way, and decode each other's. The limits of the API are in package oncelog, and
// may become stricter.
const (
	maxConsumers   = 1000
	maxDeadLetters = 10_000

	maxNameBytes   = 64
	maxTopics      = 100
	maxTextBytes   = 255
	maxMemberBytes = 255
	maxReasonBytes = 255
	maxLanes       = 256
	maxLease       = time.Hour
	maxDelay       = 365 * 24 * time.Hour

	maxConditions     = 100
	maxConditionBytes = 1024

	defaultKey   = "event_id"
	defaultLanes = 16
	defaultLease = 30 * time.Second
)

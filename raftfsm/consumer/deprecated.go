package consumer

// This file keeps the former names of this package working.

// Pick is the former name of [Redelivery].
//
// Deprecated: Use [Redelivery].
type Pick = Redelivery

// MaxPicks is the former name of [MaxRedeliveries].
//
// Deprecated: Use [MaxRedeliveries].
const MaxPicks = MaxRedeliveries

// MaxPickClaims is the former name of [MaxRedeliveryClaims].
//
// Deprecated: Use [MaxRedeliveryClaims].
const MaxPickClaims = MaxRedeliveryClaims

// Picked is the former name of [Consumer.IsRedelivering].
//
// Deprecated: Use [Consumer.IsRedelivering].
func (c *Consumer) Picked(id uint64, dead bool, tick uint64) bool {
	return c.IsRedelivering(id, dead, tick)
}

// PickClaims is the former name of [Consumer.RedeliveryClaims].
//
// Deprecated: Use [Consumer.RedeliveryClaims].
func (c *Consumer) PickClaims(member string, tick uint64) int {
	return c.RedeliveryClaims(member, tick)
}

package consumer

import "slices"

// MaxCleared is how many failures one [Clear] can have.
const MaxCleared = 1000

// ClearedReason replaces a reason that may quote a removed event. It must never change.
const ClearedReason = "retention has removed the event, and its reason was erased"

// Clear replaces the reasons of a consumer's failures, and leaves the events as they are: dead, failing or postponed.
type Clear struct {
	Name     string
	Failures []Failure
}

// Failure has what the store keeps next to a reason, because the state machine doesn't remember it. At is in nanoseconds
// since 1970.
type Failure struct {
	ID, Attempts uint64
	At           int64
}

// Clear applies a [Clear].
func (c *Change) Clear(request *Clear) (uint64, error) {
	own := c.edit(request.Name)
	if own == nil {
		return 0, ErrUnknown
	}
	var ids []uint64
	for _, failure := range request.Failures {
		ids = append(ids, failure.ID)
		if _, isDead := slices.BinarySearch(own.Dead, failure.ID); isDead {
			c.Letters = append(c.Letters, Letter{
				Consumer: own.Name, ID: failure.ID, Attempts: failure.Attempts, Reason: ClearedReason, GivenUpAt: failure.At,
			})
		}
		if f := own.FindFailing(failure.ID); f != nil {
			c.Troubles = append(c.Troubles, Trouble{Consumer: own.Name, Failing: *f, Reason: ClearedReason, At: failure.At})
		}
	}
	if own.HasShelf() {
		c.Moves = append(c.Moves, Move{Consumer: own.Name, Clear: ids})
	}
	return 0, nil
}

package view

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
)

// ErrRemoved means that a block or a record was deleted after the read had started.
var ErrRemoved = errors.New("the block was deleted")

// ErrOvertaken ends a parallel scan whose result would be incomplete.
var ErrOvertaken error = overtakenError{}

// overtakenError matches [oncelog.ErrUnavailable], so clients retry. It doesn't have that error's text, which
// claims that there is no quorum.
type overtakenError struct{}

func (overtakenError) Error() string {
	return "retention removed events, or someone erased them, before the scan reached them; try again"
}

func (overtakenError) Unwrap() error { return oncelog.ErrUnavailable }

// Missing returns the error for an event that should be in a block, but isn't.
func Missing(id uint64) error {
	return fmt.Errorf("%w: event %d is in no block", oncelog.ErrCorrupt, id)
}

// Corruption returns Pebble's report of a corrupted file as an error.
func Corruption(i pebble.DataCorruptionInfo) error {
	return fmt.Errorf("%s: %w: %w", i.Path, oncelog.ErrCorrupt, i.Details)
}

// ReadError returns err. If Pebble reports corrupted data, the error matches [oncelog.ErrCorrupt].
func ReadError(err error) error {
	if i := pebble.ExtractDataCorruptionInfo(err); i != nil {
		return Corruption(*i)
	}
	if pebble.IsCorruptionError(err) {
		return fmt.Errorf("%w: %w", oncelog.ErrCorrupt, err)
	}
	return err
}

// Package seats sells each seat to one guest at a time, as docs/reservations.md explains. Copy this file.
// It is a test file so that nobody imports it.
package seats

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Meter has the total 1 for a seat that is sold. Create it when your service starts.
var Meter = oncelog.Meter{Name: "seats", Topics: []string{"booking", "refund"}, Sum: "seats", By: []string{"seat"}}

// ErrClosed means that a booking was canceled or erased.
var ErrClosed = errors.New("the booking is closed")

// NewBooking returns one attempt to buy a seat. Keep it, and pass it to each call and each retry.
func NewBooking(id, guest, seat string) (oncelog.Event, error) {
	booking, err := oncelog.NewEvent("booking", map[string]any{"guest": guest, "seat": seat, "seats": 1})
	booking.EventID = id
	booking.Limits = oncelog.Limits{"seats": "1"}
	return booking, err
}

// Reserve keeps the seat while the guest pays. If the seat is taken, the error is an [oncelog.ErrOverLimit].
func Reserve(ctx context.Context, log *client.Client, booking oncelog.Event, ttl time.Duration) error {
	// With a fixed holder, a retry renews the hold, even if it comes from another server.
	_, err := log.Hold(ctx, oncelog.Hold{Event: booking, Holder: "checkout", TTL: ttl})
	return err
}

// Confirm returns nil if the guest owns the seat. After an [oncelog.ErrOverLimit], return the guest's money.
func Confirm(ctx context.Context, log *client.Client, booking oncelog.Event) error {
	receipt, err := log.Publish(ctx, booking) // with its limit, because the hold may have expired
	switch {
	case err != nil || receipt.Status == oncelog.Stored:
		return err
	case receipt.Erased:
		return ErrClosed
	}
	// A retry is a duplicate even if the booking was canceled in the meantime.
	refund, err := log.Refund(ctx, oncelog.Refund{Key: booking.Key(), DryRun: true})
	if err == nil && refund.Status == oncelog.Duplicate {
		return ErrClosed
	}
	return err
}

// Cancel frees the seat, at most once. If the booking isn't stored, the error is an [oncelog.ErrNotFound].
func Cancel(ctx context.Context, log *client.Client, booking oncelog.Event) error {
	_, err := log.Refund(ctx, oncelog.Refund{Key: booking.Key()})
	return err
}

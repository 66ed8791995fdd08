// Package apitest helps to test the HTTP API without a node.
package apitest

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Log is the base of a fake log. It responds like a healthy follower to the calls that the server makes on the side.
// Any other call panics, unless the fake implements it.
type Log struct{ httpapi.Log }

// IsLeader returns false.
func (Log) IsLeader() bool { return false }

// IsSlow returns false.
func (Log) IsSlow() bool { return false }

// Now returns the machine's time.
func (Log) Now() (now time.Time, isSure bool) { return time.Now(), true }

// Epoch never changes.
func (Log) Epoch() string { return "" }

// Continued returns ctx.
func (Log) Continued(ctx context.Context) context.Context { return ctx }

// AsOneRead returns ctx.
func (Log) AsOneRead(ctx context.Context) context.Context { return ctx }

// CheckRemoved finds every time range complete.
func (Log) CheckRemoved(context.Context, oncelog.Query) error { return nil }

// NoteRejection does nothing.
func (Log) NoteRejection(oncelog.Rejection, bool) {}

// NoteChange does nothing.
func (Log) NoteChange(oncelog.AuditedChange) {}

// BeginQuery finds no query slow.
func (Log) BeginQuery(_, _, _ string) (end func() (wasSlow bool)) {
	return func() bool { return false }
}

// Review only returns the warnings that need no events.
func (Log) Review(_ context.Context, a oncelog.Aggregation, _ oncelog.TopicPatterns, _ query.Purpose) ([]oncelog.Warning, error) {
	return query.Doubts(a), nil
}

// NeededFields returns none.
func (Log) NeededFields(string) []string { return nil }

// HasOpenHolds returns false.
func (Log) HasOpenHolds() bool { return false }

// FindSettlements finds none.
func (Log) FindSettlements(context.Context, []oncelog.Event) ([]oncelog.Receipt, error) {
	return nil, nil
}

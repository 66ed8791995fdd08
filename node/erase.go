package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/erase"
)

// newEraser returns the node's eraser. It must exist before Raft starts, because it's a part of the
// node's status.
func (n *Node) newEraser() *erase.Eraser {
	return &erase.Eraser{
		Group: n.group, Cluster: n.asCluster(), Pause: n.config.purgePause, Patience: n.config.purgePatience,
		ClearReasons: func(ctx context.Context) ([]string, error) { return n.consumers.ClearReasons(ctx) },
		Logger:       n.config.Logger.With("component", "erase"),
	}
}

// Erase erases events. When it returns, no linearizable read and no new claim returns them, and the
// nodes have begun to purge them from their files. by names who asked for it. Retrying is safe.
//
// The error is an [*oncelog.CursorAheadError] if the request is for another log or for a position
// after the newest event, or an [oncelog.ErrInvalid] if it exceeds a limit. Nothing is erased in these cases.
func (s service) Erase(ctx context.Context, e oncelog.Erasure, by string) (oncelog.Erased, error) {
	return s.eraser.Erase(ctx, e, by)
}

// Erasures returns the last erasures, and the nodes whose files may still contain erased events.
func (s service) Erasures(ctx context.Context) (oncelog.Erasures, error) {
	return s.eraser.Erasures(ctx)
}

// IsErased reports whether this node has applied the erasure of the event at a position.
func (s service) IsErased(id uint64) bool { return s.group.Store.Erased().Has(id) }

// isErasedKey is like IsErased, for the event with a topic and an event_id.
func (n *Node) isErasedKey(key oncelog.Key) bool { return n.service().IsErased(n.positionOf(key)) }

// ErasedPosition serves GET /erasures/position.
func (s service) ErasedPosition(ctx context.Context, key oncelog.Key) (uint64, error) {
	if err := s.prepare(ctx, oncelog.Linearizable); err != nil {
		return 0, err
	}
	if id := s.positionOf(key); s.IsErased(id) {
		return id, nil
	}
	return 0, fmt.Errorf("%w: no erased event has this topic and event_id", oncelog.ErrNotFound)
}

// Epoch serves "Prefer: epoch".
func (s service) Epoch() string {
	erasures := s.group.FSM.Erasures()
	// An erasure of what retention has removed names no events, so only its time shows it.
	var last int64
	if len(erasures.Recent) > 0 {
		last = erasures.Recent[0].At.UnixNano()
	}
	sum := sha256.Sum256(fmt.Appendln(nil, s.group.FSM.Cluster(), erasures.Count, last))
	return hex.EncodeToString(sum[:12])
}

// positionOf returns the position at which an event was stored, or 0.
func (n *Node) positionOf(key oncelog.Key) uint64 {
	if key.Topic == "" || key.EventID == "" || max(len(key.Topic), len(key.EventID)) > oncelog.MaxNameBytes {
		return 0
	}
	// Reading only fails if the node is stopping.
	o, found, _ := n.group.Store.Lookup(&oncelog.Event{Topic: key.Topic, EventID: key.EventID})
	if !found || o.IsRefused() {
		return 0
	}
	return o.ID
}

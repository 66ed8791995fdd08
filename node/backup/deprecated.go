package backup

import (
	"context"
	"io"
	"time"

	"github.com/oncelog/oncelog/raftfsm/store"
)

// Load is [LoadContext] without a context.
//
// Deprecated: Use [LoadContext].
func Load(s *store.Store, r io.Reader) (Info, error) {
	return LoadContext(context.Background(), s, r)
}

// Save calls Add, and only if that succeeds, Prune.
//
// Deprecated: Use [Rotation.Add] and [Rotation.Prune].
func (r *Rotation) Save(ctx context.Context, content io.Reader, now time.Time, keep int) (Rotated, error) {
	added, err := r.Add(ctx, content, now)
	if err != nil {
		return added, err
	}
	return r.Prune(added, keep)
}

// Package audit remembers who has changed what through a node's API, and merges the lists of all members.
//
// The lists aren't replicated, because the Raft log doesn't know the senders. They are lost with a node's disk, so the
// nodes' output remains the full record.
package audit

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/rpc"
)

const (
	// maxChanges is how many changes a node keeps.
	maxChanges = 100
	// patience is how long a node waits for the other members' lists.
	patience = 3 * time.Second
)

// Trail has one node's latest changes. It's safe for concurrent use.
type Trail struct {
	dir    *datadir.Dir
	logger *slog.Logger

	// mu guards changes, which has the newest change first, and is replaced instead of modified. It's ahead of the
	// directory's copy if that couldn't be saved.
	mu      sync.Mutex
	changes []oncelog.AuditedChange
}

// Open returns the trail that was saved in a directory.
func Open(dir *datadir.Dir, logger *slog.Logger) *Trail {
	return &Trail{dir: dir, logger: logger, changes: dir.Identity().Audit}
}

// Add saves a change, which replaces an earlier one with the same sender, action and subject. The change has been made,
// so a failure to save it is only logged.
func (t *Trail) Add(c oncelog.AuditedChange) {
	t.mu.Lock()
	changes := []oncelog.AuditedChange{c}
	for _, old := range t.changes {
		isRepeated := old.By == c.By && old.Action == c.Action && old.Subject == c.Subject
		if !isRepeated {
			changes = append(changes, old)
		}
	}
	if len(changes) > maxChanges {
		changes = withoutOne(changes)
	}
	t.changes = changes
	t.mu.Unlock()
	if err := t.save(); err != nil {
		t.logger.Warn(`a change couldn't be saved for "oncelog audit", which may omit it after a restart`, "error", err)
	}
}

// withoutOne removes the oldest change of the sender with the most changes. So a job that keeps creating consumers
// doesn't push out who has removed a meter.
func withoutOne(changes []oncelog.AuditedChange) []oncelog.AuditedChange {
	counts := make(map[string]int)
	most, oldest := 0, 0
	for i, c := range changes {
		counts[c.By]++
		if counts[c.By] >= most {
			most, oldest = counts[c.By], i
		}
	}
	return slices.Delete(changes, oldest, oldest+1)
}

func (t *Trail) save() error {
	// A node whose disk was unmounted must not leave its identity in the empty mount point.
	if err := t.dir.CheckPresent(); err != nil {
		return err
	}
	// Reading the list within Update keeps an older one from being saved last.
	return t.dir.Update(func(own *datadir.Identity) { own.Audit = t.own() })
}

func (t *Trail) own() []oncelog.AuditedChange {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changes
}

// Serve handles [rpc.MethodAudit].
func (t *Trail) Serve(context.Context, struct{}) ([]oncelog.AuditedChange, error) {
	return t.own(), nil
}

// Gather merges this node's changes with those of the other members, whose names it gets by their ids.
func (t *Trail) Gather(ctx context.Context, client *rpc.Client, others map[uuid.UUID]string) oncelog.Audit {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex // guards all
	all := oncelog.Audit{Changes: slices.Clone(t.own())}
	for id, name := range others {
		asking.Go(func() {
			var changes []oncelog.AuditedChange
			err := client.PostJSON(ctx, id, rpc.MethodAudit, struct{}{}, &changes)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				all.Missing = append(all.Missing, name)
				return
			}
			all.Changes = append(all.Changes, changes...)
		})
	}
	asking.Wait()
	slices.Sort(all.Missing)
	slices.SortStableFunc(all.Changes, func(a, b oncelog.AuditedChange) int {
		return cmp.Or(b.At.Compare(a.At), cmp.Compare(a.Node, b.Node))
	})
	return all
}

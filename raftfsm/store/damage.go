package store

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Damage returns an [oncelog.ErrCorrupt] if a checkpoint has shown that the store's files are corrupted.
// The store keeps working until it needs the corrupted part itself, but it can't be copied. A snapshot
// that replaces the files clears the error.
func (s *Store) Damage() error {
	gen, err := s.borrow()
	if err != nil { // a closed store has no files to copy
		return nil
	}
	defer s.giveBack()
	if damage := gen.damage.Load(); damage != nil {
		return *damage
	}
	return nil
}

// Verify reads the whole checkpoint, and checks it like [Store.Receive]. [Store.Damage] has the result. It ends with
// ctx.
func (c *Checkpoint) Verify(ctx context.Context) {
	_, err := verifyFiles(ctx, c.fs, c.dir, c.db, false)
	c.noteDamage(err)
}

// VerifyChecksums finds the damage that a disk does to the checkpoint's tables, much faster than
// [Checkpoint.Verify]. Damage is an [oncelog.ErrCorrupt], which [Store.Damage] then returns too.
func (c *Checkpoint) VerifyChecksums(ctx context.Context) error {
	for _, f := range c.files {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !strings.HasSuffix(f.name, ".sst") {
			continue // Pebble has read the other files to open the checkpoint
		}
		path := c.fs.PathJoin(c.dir, f.name)
		if err := c.verifyTable(ctx, path); err != nil {
			err = fmt.Errorf("%s: %w", path, view.ReadError(err))
			c.noteDamage(err)
			return err
		}
	}
	return nil
}

func (c *Checkpoint) verifyTable(ctx context.Context, path string) error {
	table, err := openTableToVerify(ctx, c.fs, path)
	if err != nil {
		return err
	}
	defer func() { _ = table.Close() }()
	return table.ValidateBlockChecksums()
}

// noteDamage records an error if it shows that the files of the checkpoint are corrupted. They are the
// store's own files under other names.
func (c *Checkpoint) noteDamage(err error) {
	// A saved stream has no origin, so its damage says nothing about a live store.
	if c.origin == nil || !errors.Is(err, oncelog.ErrCorrupt) {
		return
	}
	// The checkpoint's directory is about to be removed, so the operator needs the path of the live files.
	err = relocate(err, c.dir, c.origin.dir)
	if c.origin.damage.CompareAndSwap(nil, &err) {
		c.log.Error("the store is corrupted, so this node can't copy it; when the other nodes are up to date, "+
			"start this one with an empty data directory", "dir", c.origin.dir, "error", err)
	}
}

// relocate returns an [oncelog.ErrCorrupt] like err that names another directory.
func relocate(err error, from, to string) error {
	// Wrapping adds these words again.
	detail := strings.Replace(err.Error(), oncelog.ErrCorrupt.Error()+": ", "", 1)
	return fmt.Errorf("%w: %s", oncelog.ErrCorrupt, strings.ReplaceAll(detail, from, to))
}

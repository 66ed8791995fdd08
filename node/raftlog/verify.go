package raftlog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Verify reads every entry in the log of a stopped node, and changes nothing. It checks that the log
// belongs to the node, continues where its store ends, and shows no sign of a loss. It returns the
// log's first and last index, and reports its progress (see [store.OnProgress]).
func Verify(
	ctx context.Context, dir string, node, cluster uuid.UUID, applied store.RaftPosition,
) (first, last uint64, err error) {
	path := filepath.Join(dir, File)
	// open would take a missing or empty file for a new log.
	switch info, err := os.Stat(path); {
	case err != nil:
		return 0, 0, fmt.Errorf("raft log: %w", err)
	case info.Size() == 0:
		return 0, 0, fmt.Errorf("%w: raft log %s is empty", oncelog.ErrCorrupt, path)
	}
	l, err := open(dir, Options{
		Fail:    func(error) {}, // each operation also returns its error
		Applied: func() store.RaftPosition { return applied },
		Lost:    leaveToAStart,
	}, bbolt.Options{ReadOnly: true, Timeout: writable.Timeout})
	if err != nil {
		return 0, 0, err
	}
	// With a corrupted file, even Close may panic.
	defer func() { err = errors.Join(err, l.protect("close", l.Close)) }()
	if cluster != uuid.Nil { // without a cluster, Claim could write
		if err := l.Claim(node, cluster); err != nil {
			return 0, 0, err
		}
	}
	if first, last, err = l.bounds(); err != nil {
		return 0, 0, err
	}
	if overtaken, err := l.overtaken(applied); err != nil || overtaken {
		return first, last, err // the next start drops it
	}
	return first, last, l.verifyEntries(ctx, first, last)
}

func (l *Log) verifyEntries(ctx context.Context, first, last uint64) error {
	for index := max(first, 1); index <= last; index++ { // an empty log has the bounds 0 and 0
		if err := store.ReportProgress(ctx, "verifying the Raft log", index-first, last-first+1); err != nil {
			return err
		}
		var entry raft.Log
		err := l.GetLog(index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			err = fmt.Errorf("%w: %w", oncelog.ErrCorrupt, err)
		}
		if err == nil {
			err = raftfsm.VerifyEntry(&entry)
		}
		if err != nil {
			return fmt.Errorf("raft log %s: entry %d: %w", l.path, index, err)
		}
	}
	return nil
}

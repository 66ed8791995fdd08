package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/internal/durable"
)

// dataFiles are the names that a member creates next to its identity. docs/formats.md explains them.
var dataFiles = []string{"absent.json", "backup.json", "committed", "peers.info", "raft.db", "raft.journal", "store"}

// StartOver makes the next [Open] delete the node's data, and give it a new identity. It returns an error if the
// directory contains anything that the node hasn't created.
//
// The decision is on disk before the first file goes, so that no crash leaves a node with a part of its data.
func (d *Dir) StartOver() error {
	if _, err := deletable(filepath.Dir(d.path)); err != nil {
		return err
	}
	return d.Update(func(s *Identity) { s.Left, s.StartsOver = true, true })
}

// deletable returns the data files in a directory, or an [ErrForeign] if it has other files too.
func deletable(dir string) ([]string, error) {
	names, err := contents(dir)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == IdentityFile })
	for _, name := range names {
		if !slices.Contains(dataFiles, strings.TrimSuffix(name, durable.NewSuffix)) {
			return nil, fmt.Errorf("%w alone: it also contains %s; move that away, and start the node again", ErrForeign, name)
		}
	}
	return names, nil
}

// finishStartingOver deletes the data of the node with the identity old, and returns the next identity.
func finishStartingOver(dir string, old Identity) (Identity, error) {
	names, err := deletable(dir)
	if err != nil {
		return old, err
	}
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return old, fmt.Errorf("data directory: %w", err)
		}
	}
	// The files must be gone before the new identity is written, even if the power fails.
	if err := durable.SyncDir(dir); err != nil {
		return old, fmt.Errorf("data directory: %w", err)
	}
	return Identity{Version: identityVersion, NodeID: uuid.New(), Name: old.Name, ClusterName: old.ClusterName, OnlyJoins: true}, nil
}

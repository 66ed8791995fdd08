package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/internal/durable"
)

// draftFile marks the directory of a [Draft].
const draftFile = "restoring"

// ErrNotEmpty means that a directory for a new node isn't empty.
var ErrNotEmpty = errors.New("the data directory is not empty")

// Draft is the directory of a new node whose data is still being written. No node can start in it
// before Finish, even after a crash, because it has no identity.
type Draft struct {
	// ClusterName is the name that Finish gives the cluster, or "".
	ClusterName string

	path string
	lock *os.File
	// made is true if Create created the directory.
	made bool
}

// Create locks an empty directory for a new node, and creates it if necessary. If the directory
// isn't empty, Create returns an [ErrNotEmpty] and changes nothing. The caller must end the draft
// with Finish or Discard.
func Create(dir string) (*Draft, error) {
	made := isAbsent(dir)
	lock, err := makeAndLock(dir, checkEmpty)
	if err != nil {
		return nil, err
	}
	// Another process may have filled the directory before it was locked.
	if err := checkEmpty(dir); err != nil {
		return nil, errors.Join(err, durable.Release(lock))
	}
	d := &Draft{path: dir, lock: lock, made: made}
	if err := markDraft(dir); err != nil {
		return nil, errors.Join(err, d.Discard())
	}
	return d, nil
}

func checkEmpty(dir string) error {
	names, err := contents(dir)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	names = withoutDraftFile(names)
	if len(names) > 0 {
		return fmt.Errorf("%w: %s has %s; choose an empty directory, or one that does not exist",
			ErrNotEmpty, dir, listed(names))
	}
	return nil
}

// Finish writes the identity of the node. former contains the addresses of the members that the
// node was restored from. All other data must already be on disk. After Finish, the node can start.
// If Finish fails, the caller must still call Discard.
func (d *Draft) Finish(name string, node, cluster uuid.UUID, former []string) error {
	identity := &Dir{path: filepath.Join(d.path, IdentityFile)}
	identity.state.Store(new(Identity))
	err := identity.Update(func(s *Identity) {
		*s = Identity{
			Version: identityVersion, NodeID: node, Name: name, ClusterID: cluster, ClusterName: d.ClusterName,
		}
		s.remember(former)
	})
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(d.path, draftFile)); err != nil {
		return err
	}
	return durable.Release(d.lock)
}

// Discard removes everything that was written, and the directory itself if Create created it.
func (d *Draft) Discard() error {
	names, err := contents(d.path)
	// draftFile goes after the data, so that the restore can be repeated if this is interrupted.
	for _, name := range append(withoutDraftFile(names), draftFile, lockFile, IdentityFile+durable.NewSuffix) {
		err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, name)))
	}
	if d.made {
		err = errors.Join(err, os.Remove(d.path))
	}
	return errors.Join(err, durable.Release(d.lock))
}

// reclaimed lists what Reclaim removes. The identity goes first and draftFile last, so that a crash in between
// leaves a draft.
var reclaimed = []string{
	IdentityFile, "store", "raft.db", "raft.db.new", "raft.journal", "committed", "committed.new",
	"backup.json", "backup.json.new", draftFile,
}

// Reclaim empties a directory that contains only an interrupted draft, or a node that was started but never
// belonged to a cluster. For such a node, isUnused must confirm that it has no data. Any other directory stays
// as it is.
func Reclaim(dir string, isUnused func(Identity) bool) (err error) {
	names, _ := contents(dir) // Create reports a directory that can't be used
	isForeign := func(name string) bool { return !slices.Contains(reclaimed, name) }
	if len(names) == 0 || slices.ContainsFunc(names, isForeign) || checkOwner(dir) != nil {
		return nil
	}
	if !isLeftover(dir, func(Identity) bool { return true }) {
		return nil
	}
	lock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, durable.Release(lock)) }()
	if !isLeftover(dir, isUnused) { // again, because nobody else can change the directory now
		return nil
	}
	if err := markDraft(dir); err != nil {
		return err
	}
	for _, name := range reclaimed {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	return nil
}

func isLeftover(dir string, isUnused func(Identity) bool) bool {
	own, err := readIdentity(filepath.Join(dir, IdentityFile))
	if errors.Is(err, os.ErrNotExist) {
		return !isAbsent(filepath.Join(dir, draftFile))
	}
	return err == nil && own.ClusterID == uuid.Nil && isUnused(own)
}

func markDraft(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, draftFile), os.O_WRONLY|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return errors.Join(f.Close(), durable.SyncDir(dir))
}

func withoutDraftFile(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return name == draftFile })
}

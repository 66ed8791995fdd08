package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
)

// These errors mean that a node can't use a directory.
var (
	// ErrInUse means that another process has the directory open.
	ErrInUse = errors.New("the data directory is in use by another process")
	// ErrForeign means that the directory belongs to another node, another cluster or something
	// else.
	ErrForeign = errors.New("the data directory is not this node's")
)

const lockFile = "lock"

// Dir is an open data directory. It holds the directory's lock until Close.
type Dir struct {
	_ [0]func() // keeps Dir incomparable, so that it can get fields of any type

	path string
	lock *os.File

	// mu guards the identity file, isClosed, and changes of state. Readers don't take it, because each publication
	// reads the identity, and must not wait for a slow disk.
	mu       sync.Mutex
	state    atomic.Pointer[Identity]
	isClosed bool
}

// Open locks the data directory of the node called name and counts this run. It creates the
// directory if necessary, and a new identity if the directory is empty.
func Open(dir, name string) (*Dir, error) {
	lock, err := makeAndLock(dir, checkContents)
	if err != nil {
		return nil, err
	}
	d := &Dir{path: filepath.Join(dir, IdentityFile), lock: lock}
	if err := d.load(name); err != nil {
		return nil, errors.Join(err, durable.Release(lock))
	}
	return d, nil
}

// makeAndLock creates a directory if necessary, and locks it unless check rejects its contents.
func makeAndLock(dir string, check func(dir string) error) (*os.File, error) {
	if err := durable.MakeDir(dir); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := checkOwner(dir); err != nil {
		return nil, err
	}
	if err := check(dir); err != nil {
		return nil, err
	}
	return lockDir(dir)
}

// Check returns an error if Open or NameCluster would reject the directory. An empty name matches
// any node. Check changes nothing. If root calls it, it assumes that the node runs as the
// directory's owner.
func Check(dir, name, clusterName string) error {
	info, err := os.Stat(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	owner, self := ownerOf(info), os.Geteuid()
	if self == 0 {
		self = owner
	}
	if err := checkOwnership(dir, info.Mode(), owner, self); err != nil {
		return err
	}
	if err := checkContents(dir); err != nil {
		return err
	}
	own, err := readIdentity(filepath.Join(dir, IdentityFile))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	if name != "" {
		if err := own.checkName(dir, name); err != nil {
			return err
		}
	}
	if err := own.checkClusterName(dir, clusterName); err != nil {
		return err
	}
	return checkUsable(dir, own)
}

// checkContents returns an [ErrForeign] if a directory contains data but no identity.
func checkContents(dir string) error {
	names, err := contents(dir)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if isAbsent(filepath.Join(dir, IdentityFile)) && slices.Contains(names, draftFile) {
		return fmt.Errorf("%w: %s is not empty and has no %s, because a restore hasn't finished; "+
			"wait for it, or run it again", ErrForeign, dir, IdentityFile)
	}
	if isAbsent(filepath.Join(dir, IdentityFile)) && len(names) > 0 {
		return fmt.Errorf("%w: %s is not empty and has no %s, but %s; choose an empty directory",
			ErrForeign, dir, IdentityFile, listed(names))
	}
	return nil
}

// OpenStopped locks the directory of a stopped node and returns its identity. It changes nothing,
// and needs no write permission. The caller must pass the lock to [durable.Release].
func OpenStopped(dir string) (own Identity, lock *os.File, err error) {
	if own, err = readIdentity(filepath.Join(dir, IdentityFile)); err != nil {
		return own, nil, err
	}
	lock, err = lockDir(dir)
	if errors.Is(err, syscall.EROFS) || errors.Is(err, os.ErrPermission) {
		lock, err = openLock(dir, os.O_RDONLY)
	}
	return own, lock, err
}

func lockDir(dir string) (*os.File, error) { return openLock(dir, os.O_RDWR|os.O_CREATE) }

func openLock(dir string, flag int) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), flag|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := durable.TryLock(f); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("%w: %s", ErrInUse, dir)
	}
	return f, nil
}

// Announce records the addresses that this node listens on, for [Announced].
func (d *Dir) Announce(addrs ...string) {
	// Only the doctor command reads them, so the node keeps running if the disk is full.
	if err := d.lock.Truncate(0); err == nil {
		_, _ = d.lock.WriteAt([]byte(strings.Join(addrs, "\n")), 0)
	}
}

// Announced returns the addresses that a directory's running node listens on. The result is empty
// if the node is still starting, or its disk was full.
func Announced(dir string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, lockFile))
	return strings.Fields(string(text))
}

// load reads the identity, or creates a new one, and counts this run.
func (d *Dir) load(name string) error {
	own, err := readIdentity(d.path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		own = Identity{Version: identityVersion, NodeID: uuid.New(), Name: name}
	case err != nil:
		return err
	}
	dir := filepath.Dir(d.path)
	if err := own.checkName(dir, name); err != nil {
		return err
	}
	if err := checkUsable(dir, own); err != nil {
		return err
	}
	if own.StartsOver {
		if own, err = finishStartingOver(dir, own); err != nil {
			return err
		}
	}
	// A crash at the very end of a restore leaves this file, which would permit deleting the data.
	if err := os.RemoveAll(filepath.Join(dir, draftFile)); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	d.state.Store(&own)
	return d.Update(func(s *Identity) {
		s.Name, s.TakesAnyName = name, false
		s.Run++
	})
}

// Identity returns the node's identity.
func (d *Dir) Identity() Identity { return *d.state.Load() }

// Update changes the identity and writes it to disk. After an error, nothing has changed.
func (d *Dir) Update(change func(*Identity)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	// Another run of the node may have the directory by now.
	if d.isClosed {
		return fmt.Errorf("identity: %w", oncelog.ErrClosed)
	}
	next := d.Identity()
	change(&next)
	data, err := encodeIdentity(next)
	if err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	if err := durable.ReplaceFile(d.path, data); err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	d.state.Store(&next)
	return nil
}

// AnnounceJournal records whether the Raft log may have a journal. While it may, earlier versions refuse the
// directory.
func (d *Dir) AnnounceJournal(mayExist bool) error {
	if d.Identity().MayHaveJournal() == mayExist {
		return nil
	}
	// A node whose disk was unmounted must not leave its identity in the empty mount point.
	if err := d.CheckPresent(); err != nil {
		return err
	}
	return d.Update(func(s *Identity) {
		s.Version = identityVersion
		if mayExist {
			s.Version = journalVersion
		}
	})
}

// Join assigns the node to a cluster. It returns an [ErrForeign] if the node belongs to another
// cluster. founding contains the nodes of a new cluster, if this node bootstraps it.
func (d *Dir) Join(cluster uuid.UUID, founding ...Founder) error {
	if d.Identity().ClusterID == uuid.Nil {
		err := d.Update(func(s *Identity) {
			if s.ClusterID == uuid.Nil {
				s.ClusterID, s.Founding = cluster, founding
			}
		})
		if err != nil {
			return err
		}
	}
	if own := d.Identity().ClusterID; own != cluster {
		return fmt.Errorf("%w: it belongs to cluster %s, not %s", ErrForeign, own, cluster)
	}
	return nil
}

// NameCluster records the human-readable name of the node's cluster. An empty name changes nothing.
// NameCluster returns an [ErrForeign] if the cluster has another name.
func (d *Dir) NameCluster(name string) error {
	own := d.Identity()
	if name == "" || name == own.ClusterName {
		return nil
	}
	if err := own.checkClusterName(filepath.Dir(d.path), name); err != nil {
		return err
	}
	return d.Update(func(s *Identity) { s.ClusterName = name })
}

// Recover assigns the node to the cluster that continues its own after a recovery. former contains
// the addresses of the members that the recovery excluded.
func (d *Dir) Recover(next uuid.UUID, former []string) error {
	if d.Identity().ClusterID == next {
		return nil
	}
	return d.Update(func(s *Identity) {
		// An earlier attempt with the same members had the same id, and a cluster can't descend from itself.
		earlier := slices.DeleteFunc(slices.Clone(s.Recovered), func(id uuid.UUID) bool { return id == next })
		s.Recovered = append(earlier, s.ClusterID)
		s.ClusterID = next
		s.remember(former)
	})
}

// Remember adds addresses of former members.
func (d *Dir) Remember(former []string) error {
	known := d.Identity().Former
	if !slices.ContainsFunc(former, func(addr string) bool { return !slices.Contains(known, addr) }) {
		return nil
	}
	return d.Update(func(s *Identity) { s.remember(former) })
}

// Leave records that the node has left its cluster. The directory can't be opened again. successor
// is the cluster that continued without the node after a recovery, or uuid.Nil if the node was
// removed.
func (d *Dir) Leave(successor uuid.UUID) error {
	return d.Update(func(s *Identity) {
		s.Left = true
		if successor != uuid.Nil {
			s.Successor = &successor
		}
	})
}

// CheckPresent returns an [ErrForeign] if the directory was removed, moved or unmounted. The node
// could still write to its open files, but wouldn't find the data when it starts the next time.
func (d *Dir) CheckPresent() error {
	_, err := os.Stat(d.lock.Name())
	if !errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("%w: it was removed, moved or unmounted while the node ran: %w", ErrForeign, err)
}

// Close releases the lock. Later updates fail.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isClosed = true
	return durable.Release(d.lock)
}

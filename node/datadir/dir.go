package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/remedy"
	"github.com/oncelog/oncelog/node/shellwords"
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
	if err := MakeDir(dir); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := checkOwner(dir); err != nil {
		return nil, err
	}
	if err := checkContents(dir); err != nil {
		return nil, err
	}
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	d := &Dir{path: filepath.Join(dir, IdentityFile), lock: lock}
	if err := d.load(name); err != nil {
		return nil, errors.Join(err, Release(lock))
	}
	return d, nil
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
// and needs no write permission. The caller must pass the lock to [Release].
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
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("%w: %s", ErrInUse, dir)
	}
	return f, nil
}

// Release unlocks a file and closes it. Closing isn't enough: a child process that another goroutine has
// just forked shares the open file, and would keep the lock until it starts its program.
func Release(lock *os.File) error {
	_ = syscall.Flock(int(lock.Fd()), syscall.LOCK_UN) // if this fails, the lock still ends with the file
	return lock.Close()
}

// Announce records the addresses that this node listens on, for [Announced].
func (d *Dir) Announce(addrs ...string) {
	// Only the doctor command reads them, so the node keeps running if the disk is full.
	if err := d.lock.Truncate(0); err == nil {
		_, _ = d.lock.WriteAt([]byte(strings.Join(addrs, "\n")), 0)
	}
}

// Announced returns the addresses that a directory's running node listens on. The result is empty
// if the node has an earlier version.
func Announced(dir string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, lockFile))
	return strings.Fields(string(text))
}

// load reads the identity, or creates a new one, and counts this run.
func (d *Dir) load(name string) error {
	own, err := readIdentity(d.path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		own = Identity{Version: identityVersion, NodeID: uuid.New(), Name: name, Settled: true}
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
	if err := ReplaceFile(d.path, data); err != nil {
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
			s.Version, s.Settled = journalVersion, true
		}
	})
}

// MayHaveJournal reports whether the Raft log may have a journal. In a stopped node, a crash has left it.
func (s Identity) MayHaveJournal() bool { return s.Version == journalVersion }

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

func (s *Identity) remember(former []string) {
	all := slices.Concat(s.Former, former)
	slices.Sort(all)
	s.Former = slices.Compact(all)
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
	return Release(d.lock)
}

// IdentityFile is the name of the file that contains the node's identity.
const IdentityFile = "node.json"

// The versions of a directory. Up to 0.7.0, programs refuse any but the first, and change nothing.
const (
	identityVersion = 1
	// journalVersion means that the Raft log may have a journal.
	journalVersion = 2
)

// Identity is the content of the identity file.
type Identity struct {
	Version int       `json:"version"`
	NodeID  uuid.UUID `json:"node_id"`
	Name    string    `json:"name"`
	// TakesAnyName is set between [AllowAnyName] and the node's first start.
	TakesAnyName bool `json:"takes_any_name,omitempty"`
	// ClusterID is uuid.Nil until the node belongs to a cluster.
	//
	// Invariant: once set, only a recovery changes it.
	ClusterID uuid.UUID `json:"cluster_id"`
	// ClusterName is the cluster's human-readable name, or "". Once set, it never changes.
	ClusterName string `json:"cluster_name,omitempty"`
	// Recovered contains the clusters that this node has recovered after they lost their majority.
	// ClusterID is the cluster that continues them.
	Recovered []uuid.UUID `json:"recovered,omitempty"`
	// Former contains the addresses of members of earlier clusters that were excluded by a restore
	// or a recovery. These members may come back.
	Former []string `json:"former,omitempty"`
	// Lineage decides whether the log may accept events.
	Lineage Lineage `json:"lineage,omitzero"`
	// Run counts the starts of the node.
	Run uint64 `json:"run"`
	// Settled means that the node isn't in the middle of an upgrade that someone may want to undo. Versions up
	// to 0.7.0 drop it whenever they start.
	Settled bool `json:"settled,omitempty"`
	// Founding is only set on the node that bootstraps a cluster, from its decision until Raft's
	// first configuration is on its disk. It contains all nodes of the new cluster.
	Founding []Founder `json:"founding,omitempty"`
	// MemberAt is an applied index at which the node was a member, or 0 if it was never a member.
	MemberAt uint64 `json:"member_at,omitempty"`
	// Regression is set while entries that the node had acknowledged are missing from its disk.
	Regression *LogRegression `json:"forgotten,omitempty"`
	// DiffersAt is a log entry at which the node's copy differed from the majority's, or 0. The
	// directory then can't be opened. Only a person who has verified this copy should reset it.
	DiffersAt uint64 `json:"differs_at,omitempty"`
	// Left is set when the node leaves its cluster, and stays set. If the reason was a recovery,
	// Successor is the cluster that continued without this node.
	Left      bool       `json:"left,omitempty"`
	Successor *uuid.UUID `json:"successor,omitempty"`
	// Backups is only for the node's metrics. Earlier versions drop it, which does no harm.
	Backups BackupReports `json:"backups,omitzero"`
	// Exports has the same for each export, by its name.
	Exports map[string]BackupReports `json:"exports,omitempty"`
	// Audit has the latest changes through this node's API, newest first. Earlier versions drop it too.
	Audit []oncelog.AuditedChange `json:"audit,omitempty"`
}

// BackupReports records when a node last heard that a nightly backup was saved, and that one failed.
// A zero time means never.
type BackupReports struct {
	Saved  time.Time `json:"saved,omitzero"`
	Failed time.Time `json:"failed,omitzero"`
}

// LogRegression describes what a node has acknowledged but no longer knows, because its disk was
// reset to an older state, or its Raft log is damaged.
type LogRegression struct {
	// Term and Index are the position of the last entry that was on the node's disk.
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
	// Voted is the last term in which the node may have voted.
	Voted uint64 `json:"voted"`
	// Unbounded means that the node may have lost more than that, and doesn't know how much yet.
	Unbounded bool `json:"unbounded,omitempty"`
	// Intact means that the node has lost nothing itself. It has survived a recovery, and restricts its
	// vote because another survivor may have more. Only messages depend on it.
	Intact bool `json:"intact,omitempty"`
}

// Founder is one of the first nodes of a new cluster.
type Founder struct {
	ID   uuid.UUID `json:"id"`
	Name string    `json:"name"`
	Addr string    `json:"raft_addr"`
}

// Session returns a new session number for this run. Later runs have higher numbers. The lower half
// is random, so that a node and a copy of its directory don't share a session. The state machine
// then rejects one of them.
func (s Identity) Session() uint64 { return s.Run<<32 | uint64(rand.Uint32()) }

// Outrun makes sure that the next session is later than last.
func (s *Identity) Outrun(last uint64) { s.Run = max(s.Run, last>>32) + 1 }

// checkName returns an [ErrForeign] if the identity in dir belongs to a node with another name.
func (s Identity) checkName(dir, name string) error {
	if s.Name == name || s.TakesAnyName {
		return nil
	}
	return fmt.Errorf("%w: %s belongs to node %q, not %q; start with that name, or in another directory",
		ErrForeign, dir, s.Name, name)
}

// checkClusterName returns an [ErrForeign] if the node's cluster has another human-readable name.
func (s Identity) checkClusterName(dir, name string) error {
	if name == "" || s.ClusterName == "" || s.ClusterName == name {
		return nil
	}
	return fmt.Errorf("%w: %s belongs to the cluster named %q, not %q; "+
		"to work with a copy of its events, restore a backup", ErrForeign, dir, s.ClusterName, name)
}

// Cluster returns the cluster's id as text, or "" if the node doesn't belong to a cluster.
func (s Identity) Cluster() string {
	if s.ClusterID == uuid.Nil {
		return ""
	}
	return s.ClusterID.String()
}

// Owns reports whether a store that belongs to a cluster and has applied the entries up to an index
// can be this node's store. After a recovery, the store switches to the new cluster when it applies
// the next leader's first command. A new node applies the entries of the old cluster before it
// becomes a member.
func (s Identity) Owns(cluster uuid.UUID, applied uint64) bool {
	isJoining := applied < s.MemberAt || s.MemberAt == 0
	return cluster == uuid.Nil || cluster == s.ClusterID || isJoining || slices.Contains(s.Recovered, cluster)
}

// Outvoted returns the error for a node whose copy differs from the majority's at a log entry. Such
// a node must not run, because its events can't be trusted, and it may have a vote.
func Outvoted(entry uint64) error {
	return remedy.Included(fmt.Errorf(
		"log entry %d: %w: this node's copy differs from the one that a majority of the nodes has: "+
			"keep the data directory if you want to find out why, and start with an empty one; "+
			"the node gets a whole copy then",
		entry, oncelog.ErrCorrupt))
}

// checkUsable returns an error if the data in dir must not be used anymore.
func checkUsable(dir string, own Identity) error {
	if own.DiffersAt != 0 {
		return fmt.Errorf("%s: %w", dir, Outvoted(own.DiffersAt))
	}
	return CheckLeft(dir, own)
}

// ErrLeft means that the directory's node has left its cluster. The node can't join again, but its
// data is still readable.
var ErrLeft = errors.New("the node has left its cluster")

// CheckLeft returns an [ErrLeft] if the node in dir has left its cluster.
func CheckLeft(dir string, own Identity) error {
	if !own.Left {
		return nil
	}
	if own.Successor != nil {
		return fmt.Errorf("%w %s: it was given up by a recovery (peers.json), and the others continued as cluster %s; "+
			"keep %s if it may have events that they lack, and start with an empty data directory to take part",
			ErrLeft, own.ClusterID, *own.Successor, dir)
	}
	return fmt.Errorf("%w %s: %s cannot be used again; to take part, start with an empty data directory",
		ErrLeft, own.ClusterID, dir)
}

// readIdentity reads an identity file. The file's version applies to the whole directory, because
// the file is read before anything else.
func readIdentity(path string) (s Identity, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return s, fmt.Errorf("identity: %w", err)
	}
	if s, err = decodeIdentity(data); err != nil {
		return s, fmt.Errorf("%w: %s: %w: %w", ErrForeign, path, oncelog.ErrCorrupt, err)
	}
	switch {
	case s.Version != identityVersion && s.Version != journalVersion:
		return s, fmt.Errorf("%w: %s has version %d; this program knows versions %d and %d; "+
			"if a later version has run here, start the program that wrote it; "+
			"otherwise, the file is damaged: start the node with an empty directory",
			ErrForeign, path, s.Version, identityVersion, journalVersion)
	case s.NodeID == uuid.Nil:
		return s, fmt.Errorf("%w: %w: %s has no node id", ErrForeign, oncelog.ErrCorrupt, path)
	}
	return s, nil
}

// newSuffix marks a file that will replace another one.
const newSuffix = ".new"

// ReplaceFile replaces a file atomically: after a crash, it has either its old or its new content.
func ReplaceFile(path string, data []byte) (err error) {
	// Remove a file left by a crash instead of writing to it, because it may be a link to another
	// file.
	if err := os.Remove(path + newSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(path+newSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		return err
	}
	if err := os.Rename(path+newSuffix, path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir writes a directory's entries to disk, so that files created or renamed in it are still
// there after a crash.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// MakeDir creates a directory and its missing parents, and writes them to disk.
func MakeDir(dir string) error {
	var parents []string
	for at := dir; isAbsent(at); at = filepath.Dir(at) {
		parents = append(parents, filepath.Dir(at))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, parent := range parents {
		if err := SyncDir(parent); err != nil {
			return err
		}
	}
	return nil
}

func isAbsent(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, os.ErrNotExist)
}

// contents returns the names in a directory, except for names that don't matter to a new node: the
// leftovers of a crash during the first start, and files that aren't user data.
func contents(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if name := e.Name(); name != lockFile && name != IdentityFile+newSuffix && !isFurniture(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// furniture contains names that file systems and desktops create in the root of a volume or in
// directories that someone has opened.
var furniture = []string{
	// ext2 to ext4 and XFS; snapshots of NetApp, ZFS, Ceph, FreeBSD and snapper; quotas
	"lost+found", ".snapshot", ".snapshots", ".zfs", ".snap",
	"aquota.user", "aquota.group", "quota.user", "quota.group",
	// macOS
	".DS_Store", ".Spotlight-V100", ".fseventsd", ".Trashes", ".TemporaryItems",
	".DocumentRevisions-V100", ".VolumeIcon.icns", ".apdisk",
	// Linux desktops
	".directory", ".Trash",
	// Windows, and shares from there
	"System Volume Information", "$RECYCLE.BIN", "desktop.ini", "Thumbs.db",
}

// isFurniture also recognizes names with a variable part: ".Trash-1000" for a user's trash,
// "._NAME" for macOS metadata, and ".nfs…" for a file that was removed while a program had it open.
func isFurniture(name string) bool {
	return slices.Contains(furniture, name) ||
		strings.HasPrefix(name, ".Trash-") || strings.HasPrefix(name, "._") || strings.HasPrefix(name, ".nfs")
}

// listed formats the first few names for a message.
func listed(names []string) string {
	const most = 3
	if more := len(names) - most; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), more)
	}
	return strings.Join(names, ", ")
}

// checkOwner returns an [ErrForeign] if another user could change the data directory. That user
// could, for example, create a symbolic link in it and make this process overwrite any file that it
// can write.
func checkOwner(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return checkOwnership(dir, info.Mode(), ownerOf(info), os.Geteuid())
}

// ownerOf returns the user id of a file's owner.
func ownerOf(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return os.Geteuid()
}

// checkOwnership accepts directories that are writable by the group. Many users have their own
// group and a umask of 002, and Kubernetes makes a volume that belongs to root writable for the
// node's group.
func checkOwnership(dir string, mode fs.FileMode, owner, self int) error {
	switch {
	case self == 0 && owner != 0:
		// If root took over the directory, the service running as that user could no longer read
		// it.
		return fmt.Errorf("%w: %s belongs to user %d, who could change what is in it, and the node runs as root; "+
			"run it as that user", ErrForeign, dir, owner)
	case owner != self && owner != 0:
		return fmt.Errorf("%w: %s belongs to user %d, who could change what is in it, and the node runs as user %d; "+
			"run it as that user, or give it the directory: chown -R %d %s",
			ErrForeign, dir, owner, self, self, shellwords.Quote(dir))
	case mode&0o002 != 0:
		return fmt.Errorf("%w: every user may write to %s; look at what is in it, then: chmod o-w %s",
			ErrForeign, dir, shellwords.Quote(dir))
	}
	return nil
}

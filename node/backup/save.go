package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A backup begins with a header:
//
//	0     7    "oncebak"
//	7     u8   version, 1
//	8     u32  length n of the description
//	12    n    the description, an [Info] in JSON
//	12+n  u32  CRC32C of everything before it
//
// The rest is the stream of a store checkpoint, which has its own checksums.
const (
	magic      = "oncebak"
	version    = 1
	fixedBytes = len(magic) + 1 + 4
	// maxDescription bounds the memory that a corrupted length can allocate.
	maxDescription = 64 << 10
)

// ErrVersion means that a later version of the program created the backup.
var ErrVersion = errors.New("unknown version of the backup's format")

// Info describes a backup. When a backup is read, all fields except MadeAt, Program, Node and
// NodeID are recomputed from its content, and must match.
//
// Info is part of the file format. That's why it doesn't embed [raftfsm.Verified], which can
// change.
type Info struct {
	ClusterID uuid.UUID `json:"cluster_id"`
	MadeAt    time.Time `json:"made_at"`
	// Program is the version of oncelog that created the backup. Node and NodeID identify the node
	// that it ran on.
	Program string    `json:"program"`
	Node    string    `json:"node"`
	NodeID  uuid.UUID `json:"node_id"`
	// LogIndex and LogTerm are the position in the Raft log, and Digest is the digest that the
	// nodes reported there.
	LogIndex uint64 `json:"log_index"`
	LogTerm  uint64 `json:"log_term"`
	Digest   string `json:"digest"`
	Received uint64 `json:"received"`
	Events   uint64 `json:"events"`
	// Retained is the number of events that retention has not removed.
	Retained   uint64 `json:"retained"`
	Duplicates uint64 `json:"duplicates"`
	Conflicts  uint64 `json:"conflicts"`
	Topics     int    `json:"topics"`
	Tokens     int    `json:"tokens"`
	// Retention contains the retention rules. They are only in the backup's content, not in its
	// header.
	Retention []oncelog.RetentionRule `json:"-"`
}

// encode returns the header of a backup.
func (i Info) encode() ([]byte, error) {
	description, err := json.Marshal(i)
	if err != nil {
		return nil, fmt.Errorf("describe the backup: %w", err)
	}
	b := append([]byte(magic), version)
	b = binary.BigEndian.AppendUint32(b, uint32(len(description)))
	b = append(b, description...)
	return binary.BigEndian.AppendUint32(b, store.Checksum(b)), nil
}

// readHeader reads the header of a backup. It also returns the header's length. The error is an
// [oncelog.ErrCorrupt] or an [ErrVersion].
func readHeader(r io.Reader) (i Info, length int64, err error) {
	b := make([]byte, fixedBytes)
	if err := readHeaderPart(r, b); err != nil {
		return i, 0, err
	}
	if string(b[:len(magic)]) != magic {
		return i, 0, fmt.Errorf("%w: no backup: %s", oncelog.ErrCorrupt, describeStart(string(b[:len(magic)])))
	}
	if v := b[len(magic)]; v != version {
		return i, 0, fmt.Errorf("%w: %d; this program knows %d; use the program that made it", ErrVersion, v, version)
	}
	n := binary.BigEndian.Uint32(b[len(magic)+1:])
	if n > maxDescription {
		return i, 0, fmt.Errorf("%w: a description of %d bytes", oncelog.ErrCorrupt, n)
	}
	b = append(b, make([]byte, n+4)...)
	if err := readHeaderPart(r, b[fixedBytes:]); err != nil {
		return i, 0, err
	}
	end := len(b) - 4
	if store.Checksum(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return i, 0, fmt.Errorf("%w: checksum", oncelog.ErrCorrupt)
	}
	if err := json.Unmarshal(b[fixedBytes:end], &i); err != nil {
		return i, 0, fmt.Errorf("%w: description: %w", oncelog.ErrCorrupt, err)
	}
	return i, int64(len(b)), nil
}

// ReadClusterID returns the id of the log that a backup contains. It only reads the header.
func ReadClusterID(r io.Reader) (uuid.UUID, error) {
	info, _, err := readHeader(r)
	if err != nil {
		return uuid.Nil, err
	}
	return info.ClusterID, nil
}

// describeStart explains a file that doesn't begin like a backup.
func describeStart(start string) string {
	for signature, kind := range map[string]string{
		"\x1f\x8b": "gzip", "\x28\xb5\x2f\xfd": "zstd", "\xfd7zXZ": "xz", "BZh": "bzip2", "PK\x03\x04": "zip",
	} {
		if strings.HasPrefix(start, signature) {
			return fmt.Sprintf("it's compressed with %s; decompress it first", kind)
		}
	}
	if strings.HasPrefix(start, "\xff\xfeo\x00n") || strings.HasPrefix(start, "\ufeffonce") {
		return "a program has converted it to text, as PowerShell's > does; copy the original as a binary file"
	}
	return fmt.Sprintf("it begins with %q", start)
}

// readHeaderPart fills b. If the backup ends too early, it returns an [oncelog.ErrCorrupt].
func readHeaderPart(r io.Reader, b []byte) error {
	_, err := io.ReadFull(r, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends within its header", oncelog.ErrCorrupt)
	}
	return err
}

// Backup is a backup of a running node. It can be read once. Until Close, it holds a checkpoint of
// the store. The checkpoint consists of hard links, so files that the store no longer needs still
// use disk space.
type Backup struct {
	io.Reader
	Info Info
	// Size is the exact size in bytes.
	Size int64
	// ProcessedAt is [raftfsm.Verified.ProcessedAt].
	ProcessedAt int64

	checkpoint *store.Checkpoint
	stream     io.Closer
}

// New creates a backup of everything that the store has applied. by contains the fields that aren't
// computed from the backup's content. The store remains fully usable.
// The error is an [oncelog.ErrUnavailable] if the node doesn't belong to a cluster yet.
func New(s *store.Store, by Info) (_ *Backup, err error) {
	checkpoint, err := s.Checkpoint()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, checkpoint.Close())
		}
	}()
	copied, err := raftfsm.ReadCopy(checkpoint)
	if err != nil {
		return nil, err
	}
	if copied.Cluster == uuid.Nil {
		return nil, fmt.Errorf("%w: the node is not in a cluster yet", oncelog.ErrUnavailable)
	}
	b := &Backup{checkpoint: checkpoint, Info: describe(&copied, by), ProcessedAt: copied.ProcessedAt}
	header, err := b.Info.encode()
	if err != nil {
		return nil, err
	}
	stream := checkpoint.Reader()
	b.Reader = io.MultiReader(bytes.NewReader(header), stream)
	b.stream = stream
	b.Size = int64(len(header)) + checkpoint.Size()
	return b, nil
}

// Purged returns the log index up to which the backup contains nothing of erased events.
func (b *Backup) Purged() uint64 { return b.checkpoint.Purged() }

// Swept is [store.Checkpoint.Swept].
func (b *Backup) Swept() uint64 { return b.checkpoint.Swept() }

// VerifyChecksums is [store.Checkpoint.VerifyChecksums].
func (b *Backup) VerifyChecksums(ctx context.Context) error { return b.checkpoint.VerifyChecksums(ctx) }

// Close ends the backup and removes the checkpoint.
func (b *Backup) Close() error { return errors.Join(b.stream.Close(), b.checkpoint.Close()) }

// describe computes an Info from a backup's content. It takes all other fields from by.
func describe(c *raftfsm.Verified, by Info) Info {
	return Info{
		MadeAt: by.MadeAt, Program: by.Program, Node: by.Node, NodeID: by.NodeID,
		ClusterID: c.Cluster, LogIndex: c.Applied.Index, LogTerm: c.Applied.Term, Digest: c.Digest.String(),
		Received: c.Received, Events: c.Unique, Retained: c.Retained, Duplicates: c.Duplicates, Conflicts: c.Conflicts,
		Topics: len(c.Topics), Tokens: c.Tokens, Retention: c.Retention,
	}
}

// partialSuffix is part of a file's name until the file is a complete backup.
const partialSuffix = ".partial"

// Save writes the backup that r returns to the new file path, and verifies it as [Open] does. The
// file gets its final name only after it is verified and on disk. After an error, Save removes the
// incomplete file. If the process is killed, the next Save to the same path removes it. Save never
// replaces an existing file: it returns an [fs.ErrExist].
func Save(ctx context.Context, path string, r io.Reader) (info Info, size int64, err error) {
	if err := CheckNew(path); err != nil {
		return info, 0, err
	}
	dir := filepath.Dir(path)
	partial, err := createPartial(path)
	if err != nil {
		return info, 0, fmt.Errorf("backup: %w", err)
	}
	defer func() {
		if removed := os.Remove(partial.Name()); !errors.Is(removed, fs.ErrNotExist) {
			err = errors.Join(err, removed)
		}
		// Keep the file locked until here, because another Save would remove it while this one
		// verifies it.
		_ = partial.Close()
	}()
	_, err = io.Copy(partial, r)
	if err = errors.Join(err, partial.Sync()); err != nil {
		return info, 0, fmt.Errorf("backup: %w", err)
	}
	f, err := Open(ctx, partial.Name())
	if err != nil {
		return info, 0, err
	}
	if err := errors.Join(f.Close(), rename(partial.Name(), path), durable.SyncDir(dir)); err != nil {
		return info, 0, fmt.Errorf("backup: %w", err)
	}
	return f.Info, f.Size, nil
}

// createPartial creates the file that will become the backup at path, and locks it for as long as
// it is open. It also removes unlocked partial files, whose writers were killed.
func createPartial(path string) (*os.File, error) {
	if err := removePartials(path); err != nil {
		return nil, err
	}
	for {
		f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+partialSuffix)
		if err != nil {
			return nil, err
		}
		// On file systems without locks, such as some network disks, no other process removes the
		// file.
		_ = durable.Lock(f)
		if _, err := os.Lstat(f.Name()); !errors.Is(err, fs.ErrNotExist) {
			return f, nil
		}
		_ = f.Close() // another process removed the file before it was locked
	}
}

// removePartials removes the files that were to become the backup at path, unless they are locked.
func removePartials(path string) error {
	dir, prefix := filepath.Dir(path), filepath.Base(path)+partialSuffix
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		number := strings.TrimPrefix(e.Name(), prefix)
		if number != e.Name() && strings.Trim(number, "0123456789") == "" {
			if err := removeUnlocked(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// removeUnlocked removes a file unless another process has locked it.
func removeUnlocked(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if err := durable.TryLock(f); err != nil {
		return nil
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// CheckNew returns an [fs.ErrExist] if there is already a file at path. It lets callers check
// before they create a backup.
func CheckNew(path string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, fmt.Errorf("backup: %s: %w; choose another name", path, fs.ErrExist))
	}
	return nil
}

// rename renames a file without replacing an existing one. On file systems without hard links, the
// check and the renaming aren't atomic.
func rename(from, to string) error {
	err := os.Link(from, to)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := CheckNew(to); err != nil {
		return err
	}
	return os.Rename(from, to)
}

package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
)

// Flush writes all commits to disk and returns the durable position, which is at least
// [Store.Applied] at the time of the call. The Raft log may then be truncated up to this position,
// and Open rejects a store that contains less. After an error, only the positions that earlier
// calls returned are durable.
func (s *Store) Flush() (RaftPosition, error) {
	s.adminMu.Lock()
	defer s.adminMu.Unlock()
	return s.flush()
}

// flush does the work of Flush. The caller must hold adminMu.
func (s *Store) flush() (RaftPosition, error) {
	gen, err := s.borrow()
	if err != nil {
		return RaftPosition{}, err
	}
	defer s.genMu.RUnlock()
	if err := s.flushMemTables(gen); err != nil {
		return RaftPosition{}, fmt.Errorf("flush: %w", err)
	}
	// Commits continue during the flush, so Applied may already be ahead of the disk.
	p, _, err := s.durableMeta(gen, "")
	if err != nil || p == s.durable {
		return p, err
	}
	// Raft may truncate its log as soon as Flush returns. CURRENT must have the position by then, or Open
	// couldn't tell that a store has lost entries that the log no longer has.
	if err := writeCurrent(s.fs, s.dir, current{generation: gen.number, durable: p}); err != nil {
		return RaftPosition{}, fmt.Errorf("flush: %w", err)
	}
	s.durable = p
	return p, nil
}

// flushMemTables writes all commits to disk. It does nothing if the last commit is already there.
func (s *Store) flushMemTables(gen *generation) error {
	applied := s.Applied()
	if p, _, err := s.durableMeta(gen, ""); err != nil || p == applied {
		return err
	}
	return s.flushAll(gen)
}

// flushAll writes the memtables to disk, including what the tasks in the background have written.
func (s *Store) flushAll(gen *generation) error {
	done, err := awaitIn(s, gen, gen.db.AsyncFlush)
	if err != nil {
		return err
	}
	// Pebble retries a failed flush forever, so done may never be closed.
	select {
	case <-done:
		return nil
	case <-s.failed:
		return s.failure
	}
}

// DurableMeta returns the position that is on disk now, and an entry of the state machine's
// metadata at that position, or nil if the entry doesn't exist. Don't truncate the log up to this
// position: only [Store.Flush] returns positions for that.
func (s *Store) DurableMeta(name string) (RaftPosition, []byte, error) {
	gen, err := s.borrow()
	if err != nil {
		return RaftPosition{}, nil, err
	}
	defer s.genMu.RUnlock()
	return s.durableMeta(gen, name)
}

func (s *Store) durableMeta(gen *generation, name string) (RaftPosition, []byte, error) {
	if err := s.checkFailed(); err != nil {
		return RaftPosition{}, nil, err
	}
	type positioned struct {
		RaftPosition
		value []byte
	}
	onDisk := keysOf(kindMeta)
	// There is no write-ahead log, so a crash loses whatever is only in the memtables.
	onDisk.OnlyReadGuaranteedDurable = true
	// One iterator reads both, so a flush in between can't pair the position with a later value.
	p, err := iterate(gen.db, onDisk, func(it *pebble.Iterator) (positioned, error) {
		applied, err := readAppliedState(it)
		if err != nil {
			return positioned{}, err
		}
		p := positioned{RaftPosition: applied.position}
		if it.SeekPrefixGE(namedKey(name)) {
			value, err := it.ValueAndErr()
			if err != nil {
				return p, err
			}
			p.value = append([]byte{}, value...)
		}
		return p, nil
	})
	return p.RaftPosition, p.value, err
}

// Checkpoint is a read-only copy of the store at one position, which can be sent to a follower. It
// consists of hard links, and exists until Close or the next [Open] of the store.
type Checkpoint struct {
	fs  vfs.FS
	dir string
	db  *pebble.DB
	// copies tracks dir.
	copies *copies
	// origin is the generation that the files are linked to, or nil for an archive.
	origin *generation
	log    *slog.Logger
	summary
	header []byte
	files  []streamedFile
	size   int64
}

// Checkpoint flushes the store and creates a checkpoint of it. The cost doesn't depend on the
// number of events.
func (s *Store) Checkpoint() (_ *Checkpoint, err error) {
	// Purged is read before the files are linked. A purge that ends in between must not count for this
	// copy, which may still have the erased events.
	c := &Checkpoint{fs: s.fs, dir: s.transientDir(checkpointPrefix, s.Purged()), copies: &s.copies, log: s.log}
	defer func() {
		if err != nil {
			c.noteDamage(err)
			err = fmt.Errorf("checkpoint: %w", errors.Join(err, c.Close()))
		}
	}()
	if err := s.linkFiles(c); err != nil {
		return nil, err
	}
	if err := c.listFiles(); err != nil {
		return nil, err
	}
	return c, c.open(s)
}

// open opens the checkpoint's database with the options of s.
func (c *Checkpoint) open(s *Store) (err error) {
	if c.db, err = s.openPebble(c.dir, s.readOnlyOptions()); err != nil {
		return err
	}
	c.summary, err = loadSummary(c.db)
	return err
}

// linkFiles creates the directory of a checkpoint, with hard links to the files of the live
// generation.
func (s *Store) linkFiles(c *Checkpoint) error {
	s.adminMu.Lock()
	defer s.adminMu.Unlock()
	// Without a write-ahead log, Pebble's checkpoint contains only what is in tables.
	if _, err := s.flush(); err != nil {
		return err
	}
	gen, err := s.borrow()
	if err != nil {
		return err
	}
	defer s.genMu.RUnlock()
	c.origin = gen
	_, err = awaitIn(s, gen, func() (struct{}, error) { return struct{}{}, gen.db.Checkpoint(c.dir) })
	if missing, ok := errors.AsType[*os.LinkError](err); ok && errors.Is(err, fs.ErrNotExist) {
		// A link fails the same way if its new directory is gone. Only a missing source is corruption.
		if _, err := s.fs.Stat(missing.Old); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %s is missing", oncelog.ErrCorrupt, missing.Old)
		}
	}
	return readError(err)
}

// listFiles lists the files to send. Call it before the database is opened, because that creates a
// lock file.
func (c *Checkpoint) listFiles() error {
	names, err := c.fs.List(c.dir)
	if err != nil {
		return err
	}
	// The receiver rejects any other order (see readFileHead).
	slices.Sort(names)
	for _, name := range names {
		info, err := c.fs.Stat(c.fs.PathJoin(c.dir, name))
		if err != nil {
			return err
		}
		c.files = append(c.files, streamedFile{name: name, size: info.Size()})
	}
	c.header, c.size = encodeHeader(c.files)
	return nil
}

// RaftPosition returns the position that the checkpoint's database contains.
func (c *Checkpoint) RaftPosition() RaftPosition { return c.applied.position }

// Meta returns an entry of the state machine's metadata in the checkpoint, or nil if the entry
// doesn't exist.
func (c *Checkpoint) Meta(name string) ([]byte, error) { return readMeta(c.db, name) }

// Metadata returns the state machine's metadata in the checkpoint, by name.
func (c *Checkpoint) Metadata() (map[string][]byte, error) { return readMetadata(c.db) }

// State returns the state at the position of the checkpoint.
func (c *Checkpoint) State() State { return c.state() }

// Size returns the exact length of the stream in bytes.
func (c *Checkpoint) Size() int64 { return c.size }

// Reader returns the checkpoint as a stream for [Store.Receive]. Each call returns a stream from
// the beginning. Close the reader before the checkpoint.
func (c *Checkpoint) Reader() io.ReadCloser {
	r, w := io.Pipe()
	// Closing r makes the next write fail, which ends this goroutine.
	go func() { w.CloseWithError(c.write(w)) }()
	return r
}

func (c *Checkpoint) write(w io.Writer) error {
	if _, err := w.Write(c.header); err != nil {
		return err
	}
	for _, f := range c.files {
		path := c.fs.PathJoin(c.dir, f.name)
		content, err := c.fs.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(f.write(w, content), content.Close()); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}

// Close removes the checkpoint.
func (c *Checkpoint) Close() error {
	var err error
	if c.db != nil {
		err = c.db.Close()
		c.db = nil
	}
	return errors.Join(err, c.copies.remove(c.fs, c.dir))
}

// A snapshot is sent as one stream with the files of a Pebble database, sorted by name. The stream
// begins with a header:
//
//	 0  8    "oncelog\x02", the last byte is the version
//	 8  u32  number of files
//	12  u64  length of what follows the header
//	20  u32  CRC-32C of the 20 bytes before
//
// An entry follows for each file:
//
//	0     u8   name length n
//	1     n    name: letters, digits, dots, hyphens, underscores; doesn't begin with a dot
//	1+n   u64  size s
//	9+n   s    content
//	9+n+s u32  CRC-32C of the entry up to here
//
// Nothing follows the last file.
const (
	streamMagic  = "oncelog\x02"
	streamHeader = 24
	streamFiles  = 1 << 20
)

// streamedFile is the name and the size of a file in a stream.
type streamedFile struct {
	name string
	size int64
}

// entryLen returns the length of the file's entry in the stream.
func (f streamedFile) entryLen() int64 { return int64(1+len(f.name)+8+4) + f.size }

func (f streamedFile) head() []byte {
	b := append([]byte{byte(len(f.name))}, f.name...)
	return binary.BigEndian.AppendUint64(b, uint64(f.size))
}

// encodeHeader returns the header of a stream and the length of the whole stream.
func encodeHeader(files []streamedFile) (header []byte, size int64) {
	var entries int64
	for _, f := range files {
		entries += f.entryLen()
	}
	b := append(make([]byte, 0, streamHeader), streamMagic...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(files)))
	b = binary.BigEndian.AppendUint64(b, uint64(entries))
	b = binary.BigEndian.AppendUint32(b, Checksum(b))
	return b, streamHeader + entries
}

// write writes the file's entry in the stream.
func (f streamedFile) write(w io.Writer, content io.Reader) error {
	crc := crc32.New(castagnoli)
	both := io.MultiWriter(w, crc)
	if _, err := both.Write(f.head()); err != nil {
		return err
	}
	n, err := io.Copy(both, content)
	if err != nil {
		return err
	}
	// The size is already sent, so the receiver would misread everything after this file.
	if n != f.size {
		return fmt.Errorf("%w: %d bytes longer or shorter than it was", oncelog.ErrCorrupt, n-f.size)
	}
	_, err = w.Write(crc.Sum(nil))
	return err
}

// receiveFiles writes the files of a stream into dir, which must exist, and syncs them. If the
// stream is corrupted, too short or too long, it returns an [oncelog.ErrCorrupt] that names the
// file, and doesn't remove the files that it wrote. If fewer than reserve bytes of the disk would
// stay free, it returns an [oncelog.ErrDiskFull] and writes nothing.
func receiveFiles(fs vfs.FS, dir string, reserve uint64, r io.Reader) error {
	files, left, err := readHeader(r)
	if err != nil {
		return fmt.Errorf("header of the snapshot: %w", err)
	}
	// The snapshot is written next to the live store, which would fail if the disk filled up.
	if err := checkDiskSpace(fs, dir, uint64(left), reserve); err != nil {
		return err
	}
	err = readFiles(r, files, left, func(f streamedFile, body io.Reader) error {
		return writeFile(fs, fs.PathJoin(dir, f.name), body)
	})
	if err != nil {
		return err
	}
	return syncDir(fs, dir)
}

// readFiles reads the files of a stream and calls take with the content of each file, which take
// must read completely. left is the size of all entries. A file is only verified after take has
// returned.
func readFiles(r io.Reader, files uint32, left int64, take func(f streamedFile, body io.Reader) error) error {
	last := ""
	for i := range files {
		f, err := readFileHead(r, left, last)
		if err == nil {
			err = readFile(f, r, take)
		}
		if err != nil {
			return fmt.Errorf("file %d of the snapshot, %q: %w", i+1, f.name, err)
		}
		last = f.name
		left -= f.entryLen()
	}
	if left != 0 {
		return fmt.Errorf("%w: the snapshot is %d bytes longer than its files", oncelog.ErrCorrupt, left)
	}
	// No checksum covers what follows the last file, so only another read can show that the stream ends here.
	if n, err := io.ReadFull(r, make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
		return fmt.Errorf("after the snapshot's last file, %q: %w: more bytes than announced (%w)",
			last, oncelog.ErrCorrupt, err)
	}
	return nil
}

// checkDiskSpace returns an error if the disk doesn't have room for size bytes and the reserve.
func checkDiskSpace(fs vfs.FS, dir string, size, reserve uint64) error {
	usage, err := fs.GetDiskUsage(dir)
	switch {
	case errors.Is(err, vfs.ErrUnsupported):
		return nil // an in-memory file system
	case err != nil:
		return err
	// The numbers are unsigned, so the first comparison keeps the subtraction from wrapping around.
	case usage.AvailBytes < reserve || usage.AvailBytes-reserve < size:
		return fmt.Errorf("%w: the snapshot has %d bytes, where %d are free and %d are held in reserve",
			oncelog.ErrDiskFull, size, usage.AvailBytes, reserve)
	}
	return nil
}

func readHeader(r io.Reader) (files uint32, entries int64, err error) {
	b := make([]byte, streamHeader)
	if err := readFull(r, b); err != nil {
		return 0, 0, err
	}
	if string(b[:len(streamMagic)-1]) != streamMagic[:len(streamMagic)-1] {
		return 0, 0, fmt.Errorf("%w: no snapshot", oncelog.ErrCorrupt)
	}
	// The version comes before the checksum, because another version may have another header, and must not
	// be reported as corruption.
	if b[len(streamMagic)-1] != streamMagic[len(streamMagic)-1] {
		return 0, 0, fmt.Errorf("%w %d; this program knows %d",
			ErrFormat, b[len(streamMagic)-1], streamMagic[len(streamMagic)-1])
	}
	if Checksum(b[:20]) != binary.BigEndian.Uint32(b[20:]) {
		return 0, 0, fmt.Errorf("%w: checksum", oncelog.ErrCorrupt)
	}
	files, length := binary.BigEndian.Uint32(b[8:]), binary.BigEndian.Uint64(b[12:])
	// The checksum only rules out accidents, and a larger length could overflow an int64 later.
	if files == 0 || files > streamFiles || length > 1<<62 {
		return 0, 0, fmt.Errorf("%w: %d files of %d bytes", oncelog.ErrCorrupt, files, length)
	}
	return files, int64(length), nil
}

// readFileHead reads the name and the size of the next file. The file can't be larger than left
// bytes, and its name must sort after last.
func readFileHead(r io.Reader, left int64, last string) (streamedFile, error) {
	var n [1]byte
	if err := readFull(r, n[:]); err != nil {
		return streamedFile{}, err
	}
	b := make([]byte, int(n[0])+8)
	if err := readFull(r, b); err != nil {
		return streamedFile{}, err
	}
	size := binary.BigEndian.Uint64(b[n[0]:])
	f := streamedFile{name: string(b[:n[0]])}
	// The file is created before its checksum arrives, so the name can't be trusted yet. The strict order
	// keeps a second file with the same name from replacing the first.
	if !plainName(f.name) || f.name <= last {
		return f, fmt.Errorf("%w: not a name that may come after %q", oncelog.ErrCorrupt, last)
	}
	// The disk space was only checked for the length in the header.
	if size > uint64(left) {
		return f, fmt.Errorf("%w: %d bytes where %d are left", oncelog.ErrCorrupt, size, left)
	}
	f.size = int64(size)
	return f, nil
}

// plainName reports whether name is safe as a file name in the snapshot's directory. It can't lead
// out of the directory.
func plainName(name string) bool {
	if name == "" || name[0] == '.' {
		return false
	}
	for _, c := range []byte(name) {
		// Setting this bit turns an uppercase ASCII letter into lowercase.
		letter := c|0x20 >= 'a' && c|0x20 <= 'z'
		if !letter && (c < '0' || c > '9') && c != '.' && c != '-' && c != '_' {
			return false
		}
	}
	return true
}

// readFile passes the content of one file to take and verifies its checksum.
func readFile(f streamedFile, r io.Reader, take func(streamedFile, io.Reader) error) error {
	crc := crc32.New(castagnoli)
	crc.Write(f.head())
	body := &io.LimitedReader{R: r, N: f.size}
	if err := take(f, io.TeeReader(body, crc)); err != nil {
		return err
	}
	// To take, a stream that ends early looks like the end of the file.
	if body.N > 0 {
		return fmt.Errorf("%w: cut off %d bytes before its end", oncelog.ErrCorrupt, body.N)
	}
	var sum [4]byte
	if err := readFull(r, sum[:]); err != nil {
		return err
	}
	if crc.Sum32() != binary.BigEndian.Uint32(sum[:]) {
		return fmt.Errorf("%w: checksum", oncelog.ErrCorrupt)
	}
	return nil
}

// readFull fills b. If the stream ends too early, it returns an [oncelog.ErrCorrupt].
func readFull(r io.Reader, b []byte) error {
	_, err := io.ReadFull(r, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %w", oncelog.ErrCorrupt, io.ErrUnexpectedEOF)
	}
	return err
}

// Incoming is a complete and verified snapshot on disk. It exists until [Store.Swap], Discard, or
// the next [Open] of the store.
type Incoming struct {
	store    *Store
	dir      string
	position RaftPosition
}

// Receive reads a complete stream from [Checkpoint.Reader] and writes it to disk next to the live
// state. It verifies the size and the checksum of every file. Then it reads the whole database and
// verifies its digest. If the snapshot is corrupted or incomplete, Receive returns an
// [oncelog.ErrCorrupt] that names the file, and removes what it wrote.
func (s *Store) Receive(r io.Reader) (*Incoming, error) {
	i := &Incoming{store: s, dir: s.transientDir(incomingPrefix, 0)} // the sender may not have purged anything
	if err := i.receive(r); err != nil {
		return nil, errors.Join(fmt.Errorf("receive a snapshot: %w", err), i.Discard())
	}
	return i, nil
}

func (i *Incoming) receive(r io.Reader) error {
	s := i.store
	if err := s.checkFailed(); err != nil {
		return err
	}
	if err := s.fs.MkdirAll(i.dir, 0o700); err != nil {
		return err
	}
	if err := receiveFiles(s.fs, i.dir, s.opts.DiskReserve, r); err != nil {
		return err
	}
	if err := syncDir(s.fs, s.dir); err != nil {
		return err
	}
	db, err := s.openPebble(i.dir, s.readOnlyOptions())
	if err != nil {
		return i.blameSender(err)
	}
	// The sender computes the stream's checksums from what it reads, so they match even if its files are
	// corrupted. Without this check, the damage would spread to this node.
	sum, err := verifyDatabase(db, false)
	i.position = sum.applied.position
	if err = errors.Join(err, db.Close()); err != nil {
		return i.blameSender(err)
	}
	return nil
}

// blameSender rewords an error about files that have arrived intact. Their temporary path would point to
// this node's disk.
func (i *Incoming) blameSender(err error) error {
	if !errors.Is(err, oncelog.ErrCorrupt) {
		return fmt.Errorf("%s: %w", i.dir, err)
	}
	return fmt.Errorf("the files arrived intact, so check the sender: %w", relocate(err, i.dir, "store"))
}

// RaftPosition returns the position of the snapshot.
func (i *Incoming) RaftPosition() RaftPosition { return i.position }

// Discard removes the snapshot.
func (i *Incoming) Discard() error { return i.store.copies.remove(i.store.fs, i.dir) }

// Swap replaces the whole state with a received snapshot. Don't use i afterwards. No Write may be
// in progress. A crash at any step leaves either the old state or the new state. After an error,
// the old state stays live. But if it's unknown which of the two states is on disk, the store has
// failed.
func (s *Store) Swap(i *Incoming) error {
	s.adminMu.Lock()
	defer s.adminMu.Unlock()
	if err := s.checkFailed(); err != nil {
		return err
	}
	old, err := s.borrow()
	if err != nil {
		return err
	}
	// adminMu keeps old live, and replace needs genMu for writing.
	s.genMu.RUnlock()
	next, sum, err := s.openReceived(i, old.number+1)
	if err != nil {
		return fmt.Errorf("swap in a snapshot: %w", err)
	}
	p := current{generation: next.number, durable: i.position}
	if err := writeCurrent(s.fs, s.dir, p); err != nil {
		// CURRENT may name either generation now, so a restart could lose further commits to either one.
		s.fail(fmt.Errorf("swap in a snapshot: %w", err))
		return errors.Join(s.failure, s.closeDB(next.db))
	}
	// The background tasks work on the old generation, which is about to be closed.
	s.stopBackground()
	index, err := s.openIndex(&sum)
	if err != nil {
		// The files may have entries of events that the snapshot has purged.
		s.fail(fmt.Errorf("swap in a snapshot: %w", err))
		return errors.Join(s.failure, s.closeDB(next.db))
	}
	s.replace(next, sum)
	s.index.Store(index) // not earlier, or its files would be verified against the old generation
	// No commit announces the snapshot's events, so waiting readers would miss them until the next one.
	s.sleepers.wakeAll()
	s.startBackground()
	s.durable = p.durable
	// A long read may keep the old files, with erased events in them. The snapshot's entry in copies keeps
	// erasures pending until they are gone.
	old.replacedBy = i.dir
	s.drop(old)
	return nil
}

// openReceived renames the snapshot to a generation and opens it. The live generation stays open.
func (s *Store) openReceived(i *Incoming, number uint64) (*generation, summary, error) {
	dir := s.generationDir(number)
	if err := s.fs.Rename(i.dir, dir); err != nil {
		return nil, summary{}, err
	}
	// The new name must be on disk before CURRENT refers to it.
	if err := syncDir(s.fs, s.dir); err != nil {
		return nil, summary{}, err
	}
	gen, sum, err := s.openGeneration(number, i.position)
	if err != nil {
		return nil, summary{}, errors.Join(err, s.fs.RemoveAll(dir))
	}
	// openGeneration only rejects an earlier position, but Raft continues from exactly this one.
	if sum.applied.position != i.position {
		err = fmt.Errorf("%w: %s has changed since it was received", oncelog.ErrCorrupt, dir)
		err = errors.Join(err, s.closeDB(gen.db))
		return nil, summary{}, errors.Join(err, s.fs.RemoveAll(dir))
	}
	return gen, sum, nil
}

// replace makes next the live generation. It waits until no reader uses the old one.
func (s *Store) replace(next *generation, sum summary) {
	s.genMu.Lock()
	defer s.genMu.Unlock()
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	s.gen, s.summary = next, sum
	// These caches describe the old database. They would lead to wrong decisions about the new one.
	s.recent.clear()
	s.locality, s.metering = localityCache{}, metering{}
	// The sender may have shrunk other blocks, so searches can't continue in its time index.
	s.rewrites.Add(1)
}

// removeGeneration closes and removes a generation that a snapshot has replaced. It only logs errors,
// because the new generation is already live and the next Open removes the files.
func (s *Store) removeGeneration(old *generation) {
	err := s.closeDB(old.db)
	if err == nil {
		err = s.fs.RemoveAll(old.dir)
	}
	if err != nil {
		s.log.Warn("the generation before a snapshot was not removed", "dir", old.dir, "error", err)
		return
	}
	s.copies.forget(old.replacedBy)
}

// current is the content of the file CURRENT, which names the live generation. The file looks like
// this:
//
//	gen-000002
//	durable 1042 3
//	crc32c 9a3b5c7d
//
// durable is the newest position (index, term) that Flush has returned. The Raft log may have been
// truncated up to there, so Open rejects a generation that contains less. This check is necessary
// because Pebble reads a corrupted manifest up to the damage, and then opens an older state without
// an error.
type current struct {
	generation uint64
	durable    RaftPosition
}

func (p current) encode() string {
	text := fmt.Sprintf("%s\ndurable %d %d\n", generationName(p.generation), p.durable.Index, p.durable.Term)
	return text + fmt.Sprintf("crc32c %08x\n", Checksum([]byte(text)))
}

// decodeCurrent accepts exactly what encode returns.
func decodeCurrent(text string) (current, error) {
	var p current
	_, err := fmt.Sscanf(text, generationPrefix+"%d\ndurable %d %d\n", &p.generation, &p.durable.Index, &p.durable.Term)
	// Encoding again verifies the checksum, and rejects what Sscanf tolerates, such as trailing text.
	if err != nil || p.encode() != text {
		return current{}, fmt.Errorf("%w: %.80q", oncelog.ErrCorrupt, text)
	}
	return p, nil
}

// readCurrent reads CURRENT. found is false if the file doesn't exist.
func readCurrent(vs vfs.FS, dir string) (p current, found bool, err error) {
	path := vs.PathJoin(dir, currentName)
	f, err := vs.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return current{}, false, nil
	}
	if err != nil {
		return current{}, false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	text, err := io.ReadAll(io.LimitReader(f, 1<<10))
	if err != nil {
		return current{}, false, err
	}
	if p, err = decodeCurrent(string(text)); err != nil {
		return current{}, false, fmt.Errorf("%s: %w", path, err)
	}
	return p, true, nil
}

// writeCurrent replaces CURRENT atomically: after a crash, the file has either the old or the new
// content.
func writeCurrent(vs vfs.FS, dir string, p current) error {
	temp := vs.PathJoin(dir, currentTemp)
	if err := writeFile(vs, temp, strings.NewReader(p.encode())); err != nil {
		return err
	}
	if err := vs.Rename(temp, vs.PathJoin(dir, currentName)); err != nil {
		return err
	}
	// Until the directory is synced, a power loss can undo the rename.
	return syncDir(vs, dir)
}

// OpenArchive opens a checkpoint whose stream was saved in a file. The stream is in r, between the
// offsets from and to. OpenArchive reads the complete stream and then the whole database, and
// verifies everything that [Store.Receive] verifies. It writes nothing to disk. If the archive is
// corrupted or incomplete, it returns an [oncelog.ErrCorrupt] that names the place. If a newer
// version wrote the archive, it returns an [ErrFormat]. Close r after the checkpoint.
func OpenArchive(r io.ReaderAt, from, to int64, o Options) (_ *Checkpoint, err error) {
	if o, err = o.withDefaults(); err != nil {
		return nil, err
	}
	fs := &archiveFS{FS: vfs.NewMem(), archive: r, files: make(map[string]archivedFile)}
	if err := fs.index(from, to); err != nil {
		return nil, err
	}
	o.FS = fs
	c := &Checkpoint{fs: fs, dir: archiveDir, copies: new(copies)}
	if err := c.listFiles(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if err := c.open(newStore(archiveDir, o)); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if _, err := verifyDatabase(c.db, false); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// archiveDir is the directory that contains the files of an archiveFS.
const archiveDir = "/archive"

// archiveFS is a file system with the files of a stream. Pebble reads their content directly from the
// archive, so verifying a backup doesn't need room for a second copy. The in-memory file system has
// an empty file for each of them, and the files that Pebble creates, such as its lock.
type archiveFS struct {
	vfs.FS
	archive io.ReaderAt
	// files contains the files by path.
	files map[string]archivedFile
}

// archivedFile is a file in an archive. Its content begins at the offset at.
type archivedFile struct{ at, size int64 }

// index reads the whole stream, verifies its checksums, and records where the files are.
func (a *archiveFS) index(from, to int64) error {
	if err := a.MkdirAll(archiveDir, 0o700); err != nil {
		return err
	}
	r := &offsetReader{r: bufio.NewReaderSize(io.NewSectionReader(a.archive, from, to-from), 1<<20), at: from}
	files, left, err := readHeader(r)
	if err != nil {
		return fmt.Errorf("before byte %d: header of the snapshot: %w", r.at, err)
	}
	err = readFiles(r, files, left, func(f streamedFile, body io.Reader) error {
		path := a.PathJoin(archiveDir, f.name)
		a.files[path] = archivedFile{r.at, f.size}
		_, err := io.Copy(io.Discard, body)
		return errors.Join(err, writeFile(a.FS, path, strings.NewReader("")))
	})
	if err != nil {
		return fmt.Errorf("before byte %d: %w", r.at, err)
	}
	return nil
}

// offsetReader keeps track of the offset of the next byte.
type offsetReader struct {
	r  io.Reader
	at int64
}

func (o *offsetReader) Read(p []byte) (int, error) {
	n, err := o.r.Read(p)
	o.at += int64(n)
	return n, err
}

// Open implements [vfs.FS].
func (a *archiveFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := a.FS.Open(name, options...)
	if f, ok := a.files[name]; ok && err == nil {
		return openArchived{file, io.NewSectionReader(a.archive, f.at, f.size)}, nil
	}
	return file, err
}

// Stat implements [vfs.FS].
func (a *archiveFS) Stat(name string) (vfs.FileInfo, error) {
	info, err := a.FS.Stat(name)
	if f, ok := a.files[name]; ok && err == nil {
		return archivedInfo{info, f.size}, nil
	}
	return info, err
}

// Unwrap implements [vfs.FS].
func (a *archiveFS) Unwrap() vfs.FS { return a.FS }

// openArchived is an open file of an archive: an empty file with other content.
type openArchived struct {
	vfs.File
	content *io.SectionReader
}

func (f openArchived) Read(p []byte) (int, error)             { return f.content.Read(p) }
func (f openArchived) ReadAt(p []byte, at int64) (int, error) { return f.content.ReadAt(p, at) }
func (f openArchived) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return archivedInfo{info, f.content.Size()}, err
}

// archivedInfo describes a file of an archive.
type archivedInfo struct {
	vfs.FileInfo
	size int64
}

func (i archivedInfo) Size() int64 { return i.size }

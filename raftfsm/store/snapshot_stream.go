package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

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

// streamBuffer is how much of a file is read or written at a time.
const streamBuffer = 256 << 10

// copyThrough is [io.CopyBuffer], which would leave the work to a file's own method with a small buffer.
func copyThrough(buffer []byte, w io.Writer, r io.Reader) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{r}, buffer)
}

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
func (f streamedFile) write(w io.Writer, content io.Reader, buffer []byte) error {
	crc := crc32.New(layout.Castagnoli)
	both := io.MultiWriter(w, crc)
	if _, err := both.Write(f.head()); err != nil {
		return err
	}
	n, err := copyThrough(buffer, both, content)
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
	return durable.Sync(fs.OpenDir(dir))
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
	crc := crc32.New(layout.Castagnoli)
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

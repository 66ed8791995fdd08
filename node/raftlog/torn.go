package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
)

// checkPages detects damage to the structure of a log file: a flipped bit, or pages that are older
// than others because someone copied the file while its node was running. bbolt has no checksums for
// its pages. It detects some of this when it opens the file, but then panics on its own goroutine,
// which ends the process. So checkPages runs first. It doesn't detect corrupted entries: log.go does,
// by their checksum.

// pages are the pages of a bbolt file.
type pages struct {
	data []byte
	size uint64 // of a page
	end  uint64 // the id after the last page's
	seen []bool // by id; a page with two parents could make check loop forever
	// version counts the file's transactions. A new file has version 1.
	version uint64
	sizes   *spans
}

// A bbolt file uses the machine's byte order. A page begins with its id (u64), its kind and its
// number of elements (u16 each), and the number of pages that continue it (u32). The elements
// follow, and then their keys and values.
const (
	pageHeader  = 16
	kindAt      = 8
	countAt     = 10
	overflowAt  = 12
	elementSize = 16
	branchPage  = 1
	leafPage    = 2
	// bucketFlag marks an element of a leaf page whose value describes a bucket.
	bucketFlag = 1
	// metaSize is the length of the data in pages 0 and 1. The data ends with a checksum.
	metaSize = 64
	// The page size is that of the machine that created the file.
	smallestPage, largestPage = 1 << 10, 64 << 10
)

var order = binary.NativeEndian

// checkPages returns an oncelog.ErrCorrupt if the pages of a file don't belong together. It reports
// whether one of the two meta pages is damaged. A missing or empty file is new. checkPages panics if
// an element points outside its page, so it must run within Log.protect. On its way, it adds the
// entries to sizes.
func checkPages(path string, sizes *spans) (damagedMeta bool, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return false, err
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return false, err
	}
	defer func() { _ = unix.Munmap(data) }()
	p := pages{data: data, sizes: sizes}
	root, intact := p.readMeta()
	if intact == 0 {
		return false, fmt.Errorf("%w: the file has no intact meta page", oncelog.ErrCorrupt)
	}
	p.seen = make([]bool, uint64(len(data))/p.size+1)
	if _, err = p.check(root, nil, nil); err != nil {
		return false, err
	}
	return intact == 1, p.checkBuckets(root)
}

// readMeta reads the newer of the two pages that describe the file. It returns the id of the root
// page, and how many of the two are intact.
func (p *pages) readMeta() (root uint64, intact int) {
	const sizeAt, rootAt, endAt, versionAt, sumAt = 8, 16, 40, 48, 56
	// The second meta page is one page into the file. The page size is in the first one, which may be
	// damaged, so try every possible size.
	for at := 0; at+pageHeader+metaSize <= len(p.data) && at <= largestPage; at = max(2*at, smallestPage) {
		meta := p.data[at+pageHeader:][:metaSize]
		sum := fnv.New64a()
		_, _ = sum.Write(meta[:sumAt])
		size := uint64(order.Uint32(meta[sizeAt:]))
		isMetaPage := at == 0 || uint64(at) == size
		if !isMetaPage || sum.Sum64() != order.Uint64(meta[sumAt:]) {
			continue
		}
		intact++
		if version := order.Uint64(meta[versionAt:]); version >= p.version {
			p.version, p.size = version, size
			root = order.Uint64(meta[rootAt:])
			p.end = order.Uint64(meta[endAt:])
		}
	}
	return root, intact
}

// checkBuckets checks that the root page has the two buckets of raft-boltdb, unless the file is new.
// raft-boltdb would replace a bucket that it doesn't find with an empty one.
func (p *pages) checkBuckets(root uint64) error {
	page := p.data[root*p.size:]
	var names []string
	for i := range int(order.Uint16(page[countAt:])) {
		name, bucket, _ := p.element(page, leafPage, i)
		if bucket == nil {
			return fmt.Errorf("%w: %.20q isn't a bucket", oncelog.ErrCorrupt, name)
		}
		names = append(names, string(name))
	}
	if p.version > 1 && !slices.Equal(names, []string{"conf", "logs"}) {
		return fmt.Errorf("%w: the file has the buckets %.20q instead of conf and logs", oncelog.ErrCorrupt, names)
	}
	return nil
}

// check checks a page and the pages below it. All keys must be in order, starting at first and
// ending before end. A nil limit means that there is no limit. check returns the last key.
func (p *pages) check(id uint64, first, end []byte) (last []byte, err error) {
	wrong := func(why string) error {
		return fmt.Errorf("%w: page %d %s: the file is damaged, or was copied while its node ran",
			oncelog.ErrCorrupt, id, why)
	}
	if id >= p.end || (id+1)*p.size > uint64(len(p.data)) {
		return nil, wrong("is missing")
	}
	page := p.data[id*p.size:]
	kind, count := order.Uint16(page[kindAt:]), int(order.Uint16(page[countAt:]))
	overflow := uint64(order.Uint32(page[overflowAt:]))
	if order.Uint64(page) != id || kind != branchPage && kind != leafPage || id+overflow >= p.end {
		return nil, wrong("has a wrong header")
	}
	// bbolt would read a child from the page's header, and could descend until the memory is full.
	if kind == branchPage && count == 0 {
		return nil, wrong("has lost its children")
	}
	// bbolt takes whatever follows the page for free space, and would overwrite elements there.
	length := (overflow + 1) * p.size
	if length > uint64(len(page)) {
		return nil, wrong("is cut off")
	}
	page = page[:length:length]
	for i := id; i <= id+overflow; i++ {
		if p.seen[i] {
			return nil, wrong("is in two places")
		}
		p.seen[i] = true
	}
	last = first
	for i := range count {
		key, value, child := p.element(page, kind, i)
		if kind == leafPage {
			p.sizes.addChunk(key, valueLength(page, i))
		}
		// Only a page's first key may equal the one before it, because the parent repeats that key.
		tooLow := bytes.Compare(key, last) < 0 || i > 0 && bytes.Equal(key, last)
		tooHigh := end != nil && bytes.Compare(key, end) >= 0
		if tooLow || tooHigh {
			return nil, wrong("has keys of another one")
		}
		last = key
		if kind == branchPage {
			// A child's keys end where those of the next child begin.
			next := end
			if i+1 < count {
				next, _, _ = p.element(page, kind, i+1)
			}
			last, err = p.check(child, key, next)
		} else if value != nil {
			if root := order.Uint64(value); root != 0 { // 0 means that the bucket is inline, within the value
				_, err = p.check(root, nil, nil) // a bucket is a tree of its own, with unrelated keys
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return last, nil
}

// element returns the key of an element. In a branch page, child is the id of the page below the
// element. In a leaf page, value is the element's value if it describes a bucket, and nil
// otherwise. An element has these fields, and the offset counts from the element's own start:
//
//	branch  offset of the key (u32), its length (u32), child (u64)
//	leaf    flags (u32), offset of the key (u32), its length (u32), length of the value after it (u32)
func (p *pages) element(page []byte, kind uint16, i int) (key, value []byte, child uint64) {
	element := page[pageHeader+i*elementSize:]
	if kind == branchPage {
		keyAt, keyLength := order.Uint32(element), order.Uint32(element[4:])
		return element[keyAt:][:keyLength], nil, order.Uint64(element[8:])
	}
	flags, keyAt := order.Uint32(element), order.Uint32(element[4:])
	keyLength := order.Uint32(element[8:])
	// Even a value that isn't returned is sliced, because that panics if it reaches beyond its page.
	key = element[keyAt:][:keyLength]
	value = element[keyAt+keyLength:][:valueLength(page, i)]
	if flags&bucketFlag == 0 {
		value = nil
	}
	return key, value, 0
}

// valueLength returns the length of the value of a leaf page's element.
func valueLength(page []byte, i int) int {
	return int(order.Uint32(page[pageHeader+i*elementSize+12:]))
}

package raftlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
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
	findings
}

// findings describe damage that doesn't keep bbolt from opening a file.
type findings struct {
	// damagedMeta is set unless both meta pages are intact. corrected has the pages that can be repaired.
	damagedMeta bool
	corrected   []meta
	// hidesEnd is set if a page at the end of a bucket has more elements than its header says.
	hidesEnd bool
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
)

var order = binary.NativeEndian

// checkPages returns an oncelog.ErrCorrupt if the pages of a file don't belong together. A missing or empty
// file is new. checkPages panics if an element points outside its page, so it must run within Log.protect.
// On its way, it adds the entries to sizes.
func checkPages(path string, sizes *spans) (none findings, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return none, err
	}
	metas, err := readMetas(f)
	if err != nil {
		return none, err
	}
	if len(metas) == 0 {
		return none, fmt.Errorf("%w: the file has no intact meta page", oncelog.ErrCorrupt)
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return none, err
	}
	defer func() { _ = unix.Munmap(data) }()
	newest := slices.MaxFunc(metas, func(a, b meta) int { return cmp.Compare(a.version(), b.version()) })
	p := pages{data: data, size: newest.pageSize(), end: newest.end(), version: newest.version(), sizes: sizes}
	p.seen = make([]bool, uint64(len(data))/p.size+1)
	p.corrected = slices.DeleteFunc(slices.Clone(metas), func(m meta) bool { return !m.corrected })
	p.damagedMeta = len(metas) < 2 || len(p.corrected) > 0
	if _, err = p.check(newest.root(), nil, nil); err != nil {
		return none, err
	}
	return p.findings, p.checkBuckets(newest.root())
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
	// Entries that are hidden in the middle of the log show as missing when they are read.
	if end == nil {
		p.checkCount(page)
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
			err = p.checkBucket(value)
		}
		if err != nil {
			return nil, err
		}
	}
	return last, nil
}

// checkBucket checks a bucket, which is a tree of its own. Its value has the id of its root page and a
// sequence (u64 each). If the id is 0, the bucket's only page follows.
func (p *pages) checkBucket(value []byte) error {
	root := order.Uint64(value)
	if root == 0 {
		p.checkCount(value[16:])
		return nil
	}
	_, err := p.check(root, nil, nil)
	return err
}

// checkCount notes if a page has more elements than its header says. The first key follows the last element,
// so its offset gives their real number. A page without elements has only zeros there.
func (p *pages) checkCount(page []byte) {
	if len(page) == pageHeader { // an empty bucket within a value
		return
	}
	offsetAt := pageHeader
	if order.Uint16(page[kindAt:]) == leafPage {
		offsetAt += 4
	}
	if order.Uint32(page[offsetAt:]) > elementSize*uint32(order.Uint16(page[countAt:])) {
		p.hidesEnd = true
	}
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

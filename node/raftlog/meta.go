package raftlog

import (
	"bytes"
	"errors"
	"hash/fnv"
	"io"
	"os"

	"github.com/oncelog/oncelog/node/internal/bitflip"
)

// A bbolt file begins with two meta pages, which transactions write in turn.
const (
	// metaSize is the length of a meta page's data. The data ends with a checksum.
	metaSize = 64
	// The page size is that of the machine that created the file.
	smallestPage, largestPage = 1 << 10, 64 << 10
)

// meta is the data of a meta page.
type meta struct {
	data []byte
	// at is the data's offset in the file.
	at int64
	// corrected means that the file has this data with one flipped bit.
	corrected bool
}

func (m meta) pageSize() uint64 { return uint64(order.Uint32(m.data[8:])) }
func (m meta) root() uint64     { return order.Uint64(m.data[16:]) }
func (m meta) end() uint64      { return order.Uint64(m.data[40:]) }
func (m meta) version() uint64  { return order.Uint64(m.data[48:]) }

func isIntactMeta(data []byte) bool {
	const sumAt = metaSize - 8
	sum := fnv.New64a()
	_, _ = sum.Write(data[:sumAt])
	return sum.Sum64() == order.Uint64(data[sumAt:])
}

// readMetas returns the meta pages that are intact or can be corrected. It doesn't use a mapping, because it
// also looks at unused pages, and on a full tmpfs, reading a mapped hole is a fault.
func readMetas(f *os.File) (found []meta, err error) {
	head := make([]byte, largestPage+pageHeader+metaSize)
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	// The second meta page is one page into the file. The page size is in the first one, which may be
	// damaged, so try every possible size.
	for page := 0; page <= largestPage && len(found) < 2; page = max(2*page, smallestPage) {
		m := meta{data: bytes.Clone(head[page+pageHeader:][:metaSize]), at: int64(page + pageHeader)}
		if !isIntactMeta(m.data) {
			m.corrected = bitflip.Correct(m.data, isIntactMeta)
		}
		if isIntactMeta(m.data) && (page == 0 || uint64(page) == m.pageSize()) {
			found = append(found, m)
		}
	}
	return found, nil
}

// writeTo puts the data back into its file. Otherwise, bbolt would ignore the page, and go back one transaction.
func (m meta) writeTo(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(m.data, m.at)
	return errors.Join(err, f.Close())
}

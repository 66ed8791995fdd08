package dedup

import "encoding/binary"

// tableFilter is the Bloom filter of one of Pebble's tables. Its format is RocksDB's:
//
//	64 bytes each  the lines; all bits of a key are in one line
//	u8             the number of bits that each key sets
//	u32            the number of lines, little endian
//
// Pebble's own function would hash a key again for each table, and wait for one line after the other.
type tableFilter struct {
	lines  []byte
	probes int
}

const (
	lineBytes = 64
	// FilterName is the name of this format in a table.
	FilterName = "fullfilter.rocksdb.BuiltinBloomFilter"
)

func parseTableFilter(data []byte) (f tableFilter, ok bool) {
	end := len(data) - 5
	if end <= 0 || uint64(end) != lineBytes*uint64(binary.LittleEndian.Uint32(data[end+1:])) {
		return f, false
	}
	return tableFilter{lines: data[:end], probes: int(data[end])}, true
}

// line returns the line with the bits of a key's [tableHash].
func (f *tableFilter) line(hash uint32) *[lineBytes]byte {
	number := hash % uint32(len(f.lines)/lineBytes)
	return (*[lineBytes]byte)(f.lines[number*lineBytes:])
}

// mayHave returns false only if the table has no key with that hash.
func (f *tableFilter) mayHave(hash uint32) bool {
	line, step := f.line(hash), hash>>17|hash<<15
	// Returning at the first missing bit would be slower, because the CPU can't predict that branch.
	all := byte(1)
	for range f.probes {
		all &= line[hash/8%lineBytes] >> (hash % 8)
		hash += step
	}
	return all == 1
}

// tableHash returns the hash under which the tables' filters know a key.
func tableHash(k Key) uint32 {
	const seed, factor = 0xbc9f1d34, 0xc6a4a793
	key := k.Encode()
	hash := uint32(seed ^ KeyLen*factor%(1<<32))
	for i := 0; i+4 <= KeyLen; i += 4 {
		hash = (hash + binary.LittleEndian.Uint32(key[i:])) * factor
		hash ^= hash >> 16
	}
	// One byte is left, which the format treats as signed.
	hash = (hash + uint32(int8(key[KeyLen-1]))) * factor
	return hash ^ hash>>24
}

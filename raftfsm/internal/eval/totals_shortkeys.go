package eval

import (
	"math/bits"
	"runtime"
)

// shortKeys replaces the slots of a large result's rows, as long as all their keys are short. It has the keys inside its
// hash table, so finding a row takes one read that misses the CPU's cache, where a [keySet] takes three. It only
// affects the speed.
//
// It takes up to 43 bytes per row. Only a short top has these to spare: see [Result.sortingBytes].
type shortKeys struct {
	// buckets is nil, or has all rows. It's at most three quarters full, and its length is a power of two. If a key's
	// bucket is full, the key is in one of the next.
	buckets []bucket
	// isOff is set once the result has a long key.
	isOff bool
}

// bucket is one line in the CPU's cache. It's filled from the start.
type bucket [bucketKeys]shortKey

// shortKey has a key in its first shortKeyBytes, little endian and padded with zeros. That's unambiguous, because a key
// ends with endOfText. In a bucket, the other bytes have the row's number plus 1.
type shortKey struct{ lo, hi uint64 }

const (
	bucketKeys    = 4
	bucketBytes   = 16 * bucketKeys
	shortKeyBytes = 16 - numberBits/8
	// numberShift is where the number begins in hi.
	numberShift = 64 - numberBits
)

// keyMasks selects the first bytes of a key, for each length.
var keyMasks = func() (masks [shortKeyBytes + 1]shortKey) {
	for n := range masks {
		masks[n] = shortKey{lo: 1<<(8*n) - 1, hi: 1<<(8*max(n-8, 0)) - 1}
	}
	return masks
}()

// shortKeyOf returns the zero value for a long key, which no row has.
func shortKeyOf(key []byte) shortKey {
	if len(key) > shortKeyBytes {
		return shortKey{}
	}
	if cap(key) < 16 { // only at the end of a page
		key = append(make([]byte, 0, 16), key...)
	}
	lo, hi := wordsOf(key[:16])
	mask := &keyMasks[len(key)]
	return shortKey{lo & mask.lo, hi & mask.hi}
}

func (s *shortKeys) bytes() int { return bucketBytes * len(s.buckets) }

// home returns the bucket at which the search for a key starts. It mixes like [binKey.hash].
func (s *shortKeys) home(key shortKey) int {
	hi, lo := bits.Mul64(key.lo^binSeeds[0], key.hi^binSeeds[1])
	hi, lo = bits.Mul64(hi^lo, golden)
	return int((hi ^ lo) & uint64(len(s.buckets)-1))
}

func (s *shortKeys) next(i int) int { return (i + 1) & (len(s.buckets) - 1) }

// load sets keys to those of a set from its key first on, where a page starts. It also sets their homes, and brings
// those into the CPU's cache, with reads that overlap.
func (s *shortKeys) load(keys []shortKey, homes []int, from *keySet, first int) {
	for j, p := range from.places.page(first)[:len(keys)] {
		keys[j] = shortKeyOf(from.keyAt(p))
		homes[j] = s.home(keys[j])
	}
	var touched uint64
	for _, i := range homes[:len(keys)] {
		touched += s.buckets[i][0].lo
	}
	runtime.KeepAlive(touched) // or the compiler would drop the reads
}

// findAll is [keySet.findAll].
func (s *shortKeys) findAll(numbers []uint32, other *keySet, first int) {
	var keys [pageLen]shortKey
	var homes [pageLen]int
	s.load(keys[:len(numbers)], homes[:], other, first)
	for j := range numbers {
		numbers[j] = s.find(keys[j], homes[j])
	}
}

// find returns the row with a key, or notFound.
func (s *shortKeys) find(key shortKey, home int) uint32 {
	for i := home; ; i = s.next(i) {
		// This looks at all keys of the bucket, because the CPU couldn't predict where to stop.
		b := &s.buckets[i]
		if found := b[0].ifIs(key) | b[1].ifIs(key) | b[2].ifIs(key) | b[3].ifIs(key); found != 0 {
			return uint32(found>>numberShift) - 1
		}
		if b[bucketKeys-1].hi == 0 {
			return notFound
		}
	}
}

// ifIs returns the half of a bucket's key with the number if it's the wanted key, and otherwise 0.
func (k *shortKey) ifIs(wanted shortKey) (hi uint64) {
	hi = k.hi
	if (k.lo^wanted.lo)|(hi^wanted.hi)<<numberBits != 0 {
		hi = 0
	}
	return hi
}

// insert adds a key that is new.
func (s *shortKeys) insert(key shortKey, home, number int) {
	i := home
	for s.buckets[i][bucketKeys-1].hi != 0 {
		i = s.next(i)
	}
	b := &s.buckets[i]
	free := b[0].used() + b[1].used() + b[2].used()
	b[free] = shortKey{key.lo, key.hi | uint64(number+1)<<numberShift}
}

// used returns 1 if a bucket has a key here, and otherwise 0.
func (k *shortKey) used() int {
	if k.hi == 0 {
		return 0
	}
	return 1
}

// addRest is [keySet.addRest] for a result's rows. At a long key, it turns s off, and leaves the rest to the rows.
func (s *shortKeys) addRest(numbers []uint32, rows, other *keySet, first int) {
	for j, number := range numbers {
		if number != notFound {
			continue
		}
		text := other.key(first + j)
		if len(text) > shortKeyBytes {
			s.turnOff(rows)
			return
		}
		if rows.len >= len(s.buckets)*bucketKeys/4*3 {
			s.build(rows)
		}
		key := shortKeyOf(text)
		home := s.home(key)
		numbers[j] = s.find(key, home) // An earlier row of this or another fold may have added it.
		if numbers[j] == notFound {
			numbers[j] = uint32(rows.push(text))
			s.insert(key, home, rows.len-1)
		}
	}
}

// tryToStart replaces the slots of a result's rows, if they are many and all have short keys.
func (s *shortKeys) tryToStart(rows *keySet) {
	if s.buckets != nil || s.isOff || rows.len < cachedRows {
		return
	}
	for row := range rows.len {
		if len(rows.key(row)) > shortKeyBytes {
			s.isOff = true
			return
		}
	}
	rows.slots = nil
	s.build(rows)
}

// build puts all rows into new buckets, with room for more.
func (s *shortKeys) build(rows *keySet) {
	s.buckets = nil // There is no memory for the old and the new ones together.
	s.buckets = make([]bucket, slotsFor(rows.len+1)/bucketKeys)
	// New memory that is read before it's written takes two page faults instead of one.
	clear(s.buckets)
	var keys [pageLen]shortKey
	var homes [pageLen]int
	for first := 0; first < rows.len; first += pageLen {
		page := keys[:min(pageLen, rows.len-first)]
		s.load(page, homes[:], rows, first)
		for j, key := range page {
			s.insert(key, homes[j], first+j)
		}
	}
}

// turnOff gives the rows their slots back.
func (s *shortKeys) turnOff(rows *keySet) {
	*s = shortKeys{isOff: true}
	rows.rehash()
}

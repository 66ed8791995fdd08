// Package bitflip corrects a single flipped bit in a short block with a checksum.
//
// In the last write before a power loss, a flipped bit would otherwise pass for a torn write, and a node
// would drop entries that it has acknowledged.
package bitflip

// Correct flips the one bit of a damaged block that makes it intact. If there is no such bit, it returns
// false, and leaves the block as it was. The checksum must detect any two flipped bits, so that only one
// correction can fit.
func Correct(block []byte, isIntact func([]byte) bool) bool {
	for i := range block {
		for bit := range 8 {
			block[i] ^= 1 << bit
			if isIntact(block) {
				return true
			}
			block[i] ^= 1 << bit
		}
	}
	return false
}

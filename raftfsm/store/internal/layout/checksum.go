package layout

import "hash/crc32"

// Castagnoli is the polynomial of CRC-32C, the checksum of all formats.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC-32C of the joined parts.
func Checksum(parts ...[]byte) (sum uint32) {
	for _, p := range parts {
		sum = crc32.Update(sum, Castagnoli, p)
	}
	return sum
}

// Package english writes numbers, plurals and sizes for people. The root package uses it, so it must
// only import the standard library.
package english

import (
	"fmt"
	"strconv"
)

// Number returns n with commas between groups of three digits.
func Number(n uint64) string {
	digits := strconv.FormatUint(n, 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// Count returns a number and its noun, in the plural unless the number is 1. n must not be negative.
func Count[N ~int | ~int64 | ~uint64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return Number(uint64(n)) + " " + noun
}

// Size returns a size in GiB, or in whole MiB if it's less than 1 GiB.
func Size(bytes uint64) string {
	if bytes < 1<<30 {
		return Number(bytes>>20) + " MiB"
	}
	return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))
}

package console

import "github.com/oncelog/oncelog/internal/english"

// Number is a number that is shown with commas between groups of three digits.
type Number uint64

func (n Number) String() string { return english.Number(uint64(n)) }

// Mebibytes returns a size in whole MiB.
func Mebibytes(bytes int64) string { return Number(bytes>>20).String() + " MiB" }

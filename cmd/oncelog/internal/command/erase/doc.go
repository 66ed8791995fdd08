// Package erase has "oncelog erase", which permanently erases events, and "oncelog erasures", which lists
// the erasures. "oncelog export erase" shares its [Selection].
package erase

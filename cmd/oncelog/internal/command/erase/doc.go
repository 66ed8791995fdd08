// Package erase has "oncelog erase", which permanently erases events, and "oncelog erasures", which lists
// the erasures.
package erase

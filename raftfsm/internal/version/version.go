// Package version names the versions of a store's key space that the store itself must tell apart. The table in
// raftfsm/formats.go has all versions, and docs/formats.md describes them.
//
// A store's version only rises when the log first uses a feature that earlier programs would ignore, so a node can be
// downgraded until then. Each version includes the earlier ones.
package version

// Each comment names what a store can have starting with that version.
const (
	First   = 3
	Meters  = 5  // meters
	Holds   = 7  // holds
	Eras    = 11 // eras of keys
	Changes = 14 // revisions and protection of meters

	// Latest is the highest version that this program knows.
	Latest = 16
)

// Package archive copies a cluster's log to a place, and restores the state at any copied entry.
//
// The state machine is deterministic, so a full backup and the committed entries after it give the exact
// state. The leader's [Copier] saves a full backup each day or less often, and a segment with the new entries in each round.
// An entry is copied once a stored full backup leads to it without a gap.
//
// What always holds:
//   - Backups and segments never change, and their names describe their contents (names.go). So each decision is a
//     pure function of a listing, and of the few segments that examine.go reads. README.md lists the rules.
//   - Segments of two leaders may overlap, so there is no lock. If a clone has written a second history into a
//     folder, nobody continues, replaces or deletes that folder (rules_fork.go).
//   - [Restore] applies each entry once and in order, or fails.
//   - Publishers never wait for the place.
//
// The package doesn't encrypt anything.
package archive

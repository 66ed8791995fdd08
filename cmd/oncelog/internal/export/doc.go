// Package export writes the events of a log into files of one [Format], each event into exactly
// one file. Other programs may move finished files away at any time, so the package never concludes
// anything from a finished file's absence.
//
// A file is made in three steps, each of which is on disk before the next begins:
//
//  1. Write the events to a draft: a hidden file that is named after the file's first position.
//  2. Replace the state file. The new state names the file and its last position, which commits
//     the file: its name and its events can't change any longer.
//  3. Rename the draft, into its folder if it has one, which makes the file appear.
//
// After a crash, the state and the drafts show what is left to do:
//
//	the next run finds                  the crash came  so the run
//	a draft that the state doesn't name before step 2   deletes it, since nobody has seen it
//	the draft that the state names      before step 3   renames it
//	no draft                            after step 3    continues, whether the file is there or not
//
// So the events of a file that has appeared are never read again. A power failure can undo step 3.
// The file then appears a second time, with the same name and the same bytes.
//
// If the state is lost, the newest finished file can replace it, because the export has every selected
// event up to that file's last one. A run only notices the loss if it sees such a file, in the directory
// or in its [Bucket].
//
// A [FileSet] changes finished files afterward, for an [Erasure] or a repair.
//
// A [Replay] goes the other way: it publishes the files of an export of all events to a restored log.
package export

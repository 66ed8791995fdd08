// Package view is the store as its readers see it. Packages read and fieldindex know the store only through the
// interface [Store], and nothing that they can reach from there writes to the database.
//
// A reader takes a [Horizon], which says which events are removed or erased. It then works in short steps. For each
// step, it borrows the [DB], loads blocks with a [Reader], and returns the DB.
//
// Readers hold no snapshot of Pebble, which would keep erased events on the disk. So between two steps, retention may
// delete or rewrite blocks, and a Raft snapshot may replace the whole database. A reader learns of that from a new
// horizon, from [ErrRemoved] or from [Rewrites].
package view

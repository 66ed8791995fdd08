// Package catchup decides which old entries a node keeps in its Raft log, so that a member that was away
// gets only what it has missed, instead of a copy of the whole store. It does the same for the backups.
//
// Every node keeps them, because any node may lead when the member returns. Nothing here affects safety: a
// wrong decision only costs disk space or a copy.
package catchup

import (
	"math"

	"github.com/oncelog/oncelog/node/raftlog"
)

// progress is how far a reader of the Raft log has come.
type progress struct {
	// Applied is an entry that is certainly the same in the reader's log and in this node's. Last is the
	// reader's last entry, which a new leader may have replaced.
	Applied uint64 `json:"applied"`
	Last    uint64 `json:"last"`
}

// needs returns the first entry that the reader needs of a log that begins at first. That includes an entry
// that the reader already has, because Raft compares the logs there. ok is false if the log can't help.
func (p progress) needs(first uint64) (from uint64, ok bool) {
	// Applied doesn't decide this, because a crash sets it back to the store's last flush.
	return max(p.Applied, first), max(p.Last, 1) >= first
}

// diskShare is the part of the free disk space that kept entries may take: a quarter.
const diskShare = 4

// limits bounds the entries that a node keeps. All fields are in bytes.
type limits struct {
	setting int64
	// free is the free disk space. Below reserve, the node accepts no events.
	free, reserve int64
	// store is the size of a copy of the store.
	store int64
}

// backupBytes is how much the log may keep for backups, even if the setting for members is lower.
const backupBytes = 1 << 30

// forBackups returns the limits for entries that aren't copied yet. The store's size doesn't count, because a
// full backup can't restore the moments before it.
func (l limits) forBackups() limits {
	l.setting = max(l.setting, backupBytes)
	l.store = math.MaxInt64
	return l
}

// objection returns why entries of this size aren't worth keeping, or "" if they are.
func (l limits) objection(size raftlog.Size) string {
	switch {
	case size.Disk > l.setting:
		return "they exceed the setting catch-up-mib"
	case size.Disk > l.free/diskShare:
		return "they exceed a quarter of the free disk space"
	// The margin keeps these entries from being the reason why the node rejects events.
	case l.free < l.reserve+l.reserve/2:
		return "the disk is nearly full"
	case size.Data > l.store:
		return "a copy of the store is smaller"
	}
	return ""
}

// isExceededByCopy reports whether the node would drop entries of this size, only because their copy takes disk space.
func (l limits) isExceededByCopy(size raftlog.Size) bool {
	before := l.forBackups() // these limits are the widest, and have the same rules for the disk
	during := before
	during.free -= size.Disk
	return before.objection(size) == "" && during.objection(size) != ""
}

package monitor

import (
	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// agreement compares the digests of the nodes.
type agreement struct {
	// compared is the last index at which digests were compared, and agreed is the last index at
	// which they were equal. differences counts the comparisons that failed.
	compared, agreed, differences uint64
	// events is the number of events at agreed.
	events uint64
}

// compare compares the digests at the last index that all responses have in common, unless it has
// already compared them. It reports whether they differ.
func (a *agreement) compare(answers []membership.Status) (differ bool) {
	index := commonIndex(answers)
	if index <= a.compared {
		return false
	}
	a.compared = index
	for _, hash := range hashes {
		if len(count(answers, index, hash)) > 1 {
			a.differences++
			return true
		}
	}
	a.agreed = index
	a.events = 0
	for _, s := range answers {
		d, _ := digestAt(s, index)
		a.events = max(a.events, d.Events)
	}
	return false
}

// hashes returns the hashes in a digest. Each hash is compared separately.
var hashes = []func(store.StateHash) uint64{
	func(m store.StateHash) uint64 { return m.Hash },
	func(m store.StateHash) uint64 { return m.Others },
}

// count counts the nodes by one of their hashes at an index. It ignores nodes with earlier
// versions, which don't have the hash.
func count(answers []membership.Status, index uint64, hash func(store.StateHash) uint64) map[uint64]int {
	nodes := make(map[uint64]int)
	for _, s := range answers {
		if d, ok := digestAt(s, index); ok && hash(d) != 0 {
			nodes[hash(d)]++
		}
	}
	return nodes
}

// outvoted reports whether a majority of all voters has the same hash at an index, and own has a
// different one. answers contains the responses of the voters.
func outvoted(answers []membership.Status, own membership.Status, index uint64, all int) bool {
	mine, _ := digestAt(own, index)
	for _, hash := range hashes {
		for value, n := range count(answers, index, hash) {
			if n > all/2 && value != hash(mine) {
				return true
			}
		}
	}
	return false
}

// commonIndex returns the last index at which all responses have a digest, or 0. It needs at least
// two responses.
func commonIndex(answers []membership.Status) uint64 {
	if len(answers) < 2 {
		return 0
	}
	common := uint64(0)
	for _, d := range answers[0].Digests {
		inAll := true
		for _, s := range answers[1:] {
			_, ok := digestAt(s, d.Index)
			inAll = inAll && ok
		}
		if inAll {
			common = max(common, d.Index)
		}
	}
	return common
}

func digestAt(s membership.Status, index uint64) (d store.StateHash, ok bool) {
	for _, d := range s.Digests {
		if d.Index == index {
			return d, true
		}
	}
	return d, false
}

// votersOf returns the responses of nodes that can vote. It excludes new nodes, because their
// copies may be corrupted, and there may be more new nodes than voters.
func votersOf(cluster *oncelog.Cluster, answers map[uuid.UUID]membership.Status) map[uuid.UUID]membership.Status {
	voters := make(map[uuid.UUID]membership.Status)
	for _, n := range cluster.Nodes {
		id, _ := uuid.Parse(n.ID)
		if s, ok := answers[id]; ok && n.Role != oncelog.Nonvoter {
			voters[id] = s
		}
	}
	return voters
}

// ofCluster returns the responses of nodes that belong to a cluster.
func ofCluster(cluster uuid.UUID, answers map[uuid.UUID]membership.Status) (members []membership.Status) {
	for _, s := range answers {
		if cluster != uuid.Nil && s.Cluster == cluster {
			members = append(members, s)
		}
	}
	return members
}

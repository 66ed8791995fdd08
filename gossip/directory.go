package gossip

import (
	"cmp"
	"slices"
	"sync"

	"github.com/oncelog/oncelog"
)

// maxForeign limits how many nodes of other clusters are remembered.
const maxForeign = 16

// maxInactive limits how many members that failed or left are kept.
const maxInactive = 64

// Member is a node that gossip knows.
type Member struct {
	Meta
	// GossipAddr is host:port.
	GossipAddr string
	// Status is Failed if the member stopped responding without announcing that it leaves.
	Status oncelog.Liveness
}

// directory has a copy of what memberlist knows about every member. memberlist itself lists only
// live members, and returns pointers to state that it keeps changing.
type directory struct {
	// mu guards the fields below. memberlist holds its own lock when its callbacks lock mu, so mu
	// must not be held during a call of memberlist.
	mu sync.Mutex
	// self is this node's metadata. leaving is sent with it.
	self    Meta
	leaving bool
	// members is ordered by the members' last changes.
	//
	// Invariant: no member belongs to another cluster than self.
	members []Member
	// foreign has the last nodes of other clusters that this node heard of, at most maxForeign.
	foreign []Member
	// twin is the last node this node heard of that uses its id at another address.
	twin Member
}

// local returns this node's metadata.
func (d *directory) local() Meta {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.self
}

// encodedLocal returns this node's encoded metadata.
func (d *directory) encodedLocal() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.self.encode(d.leaving)
}

// setLocal replaces this node's metadata. It removes the members that, according to the new
// metadata, belong to another cluster.
func (d *directory) setLocal(self Meta) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.self = self
	d.members = slices.DeleteFunc(d.members, func(m Member) bool { return d.isForeign(m.Meta) })
}

// setLeaving marks this node as leaving.
func (d *directory) setLeaving() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leaving = true
}

// isForeign reports whether m belongs to another cluster. If m or this node hasn't joined a cluster
// yet, it compares their cluster names. The caller must hold mu.
func (d *directory) isForeign(m Meta) bool {
	switch {
	case m.ID == d.self.ID:
		return false
	case m.ClusterID != "" && d.self.ClusterID != "":
		return m.ClusterID != d.self.ClusterID
	}
	return m.ClusterName != d.self.ClusterName
}

// accept reports whether m can be a member. If not, it removes m, which may have been listed before
// it joined its cluster, and remembers it as foreign.
func (d *directory) accept(m Member) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.isForeign(m.Meta) {
		return true
	}
	d.members = without(d.members, m.ID)
	d.foreign = append(without(d.foreign, m.ID), m)
	d.foreign = d.foreign[max(0, len(d.foreign)-maxForeign):]
	return false
}

// forget removes a member that isn't alive, and reports whether it did.
func (d *directory) forget(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	m, known := d.find(id)
	if !known || m.Status == oncelog.Alive {
		return false
	}
	d.members = without(d.members, id)
	return true
}

func without(members []Member, id string) []Member {
	return slices.DeleteFunc(members, func(m Member) bool { return m.ID == id })
}

// others returns the last foreign nodes that this node heard of.
func (d *directory) others() []Member {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.foreign)
}

// put adds or updates a member.
func (d *directory) put(m Member) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.isForeign(m.Meta) {
		d.set(m)
	}
}

// set adds or updates a member. Of the members that failed or left, it keeps the last maxInactive.
// The caller must hold mu.
func (d *directory) set(m Member) {
	d.members = append(without(d.members, m.ID), m)
	inactive := 0
	for i, m := range slices.Backward(d.members) {
		if m.Status == oncelog.Alive || m.ID == d.self.ID {
			continue
		}
		inactive++
		if inactive > maxInactive {
			d.members = slices.Delete(d.members, i, i+1)
		}
	}
}

// setTwin records m if it uses this node's id, and reports whether it does.
func (d *directory) setTwin(m Member) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m.ID != d.self.ID {
		return false
	}
	d.twin = m
	return true
}

// markGone records that a member has failed, unless it has announced that it leaves.
func (d *directory) markGone(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m, ok := d.find(id); ok {
		if m.Status == oncelog.Alive {
			m.Status = oncelog.Failed
		}
		d.set(m)
	}
}

// markLeft records that a member which seemed to have failed has left. It reports whether that's a change.
func (d *directory) markLeft(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	m, ok := d.find(id)
	if !ok || m.Status != oncelog.Failed {
		return false
	}
	m.Status = oncelog.Left
	d.set(m)
	return true
}

func (d *directory) lookup(id string) (Member, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.find(id)
}

// find is like lookup. The caller must hold mu.
func (d *directory) find(id string) (Member, bool) {
	for _, m := range d.members {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// list returns all members, sorted by id.
func (d *directory) list() []Member {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.SortedFunc(slices.Values(d.members), func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
}

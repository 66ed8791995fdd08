package gossip

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/oncelog/oncelog"
)

var (
	// errRejected means that a peer cannot be a member.
	errRejected = errors.New("rejected")
	// errForeign is an errRejected for a peer of another cluster.
	errForeign = fmt.Errorf("%w: it belongs to another cluster", errRejected)
)

// delegate implements memberlist's callbacks. memberlist holds its lock during all of them except
// NodeMeta, so they must not block. They copy the news into the directory and notify the reader of
// changed.
type delegate struct {
	dir     *directory
	limit   *logLimit
	changed chan struct{}
	// isRetired is set once another instance keeps the directory. memberlist's timers outlive its shutdown.
	isRetired atomic.Bool
	// probed is when another node last reached the advertised address, or else when the instance started.
	probed atomic.Pointer[time.Time]
}

// AckPayload implements [memberlist.PingDelegate]. memberlist calls it for each probe of this node.
func (d *delegate) AckPayload() []byte {
	d.probed.Store(new(time.Now()))
	return nil
}

// NotifyPingComplete implements [memberlist.PingDelegate].
func (d *delegate) NotifyPingComplete(*memberlist.Node, time.Duration, []byte) {}

// NodeMeta implements [memberlist.Delegate].
func (d *delegate) NodeMeta(int) []byte { return d.dir.encodedLocal() }

// NotifyMsg implements [memberlist.Delegate]; nodes send no other messages.
func (d *delegate) NotifyMsg([]byte) {}

// GetBroadcasts implements [memberlist.Delegate].
func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements [memberlist.Delegate].
func (d *delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements [memberlist.Delegate].
func (d *delegate) MergeRemoteState([]byte, bool) {}

// NotifyAlive implements [memberlist.AliveDelegate]. It rejects single nodes of other clusters.
func (d *delegate) NotifyAlive(peer *memberlist.Node) error {
	m, err := d.checkPeer(peer)
	// The news that a node is gone can overtake its announcement that it leaves. memberlist then drops the
	// announcement as outdated, and only this callback sees it.
	if err == nil && m.Status == oncelog.Left {
		hasChanged := d.dir.markLeft(m.ID)
		if hasChanged {
			notify(d.changed)
		}
	}
	return err
}

// NotifyMerge implements [memberlist.MergeDelegate]. It rejects the exchange if none of the peers
// can be a member, since then they belong to another cluster. If only some cannot, NotifyAlive
// rejects them.
func (d *delegate) NotifyMerge(peers []*memberlist.Node) error {
	var rejection error
	for _, peer := range peers {
		_, err := d.checkPeer(peer)
		if err == nil {
			return nil
		}
		rejection = err
	}
	return rejection
}

// NotifyJoin implements [memberlist.EventDelegate]. It copies the state of a peer into the
// directory, if the peer can be a member.
func (d *delegate) NotifyJoin(n *memberlist.Node) {
	if m, err := d.checkPeer(n); err == nil && !d.isRetired.Load() {
		d.dir.put(m)
		notify(d.changed)
	}
}

// NotifyUpdate implements [memberlist.EventDelegate].
func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.NotifyJoin(n) }

// NotifyLeave implements [memberlist.EventDelegate]. memberlist also calls it when a node fails.
func (d *delegate) NotifyLeave(n *memberlist.Node) {
	if d.isRetired.Load() {
		return
	}
	d.dir.markGone(n.Name)
	notify(d.changed)
}

// NotifyConflict implements [memberlist.ConflictDelegate]. memberlist calls it when two addresses
// use the same id. That also happens for a while after a node has moved, so it only matters for
// this node's own id.
func (d *delegate) NotifyConflict(_, other *memberlist.Node) {
	m, err := d.checkPeer(other)
	if err != nil {
		return
	}
	isTwin := d.dir.setTwin(m)
	if isTwin {
		notify(d.changed)
	}
}

// checkPeer decodes a peer's metadata. If the peer cannot be a member, it logs the reason and
// returns it.
func (d *delegate) checkPeer(n *memberlist.Node) (Member, error) {
	meta, leaving, err := decodeMeta(n.Meta)
	m := Member{Meta: meta, GossipAddr: n.Address(), Status: oncelog.Alive}
	switch {
	case err != nil:
		err = fmt.Errorf("%w: %w", errRejected, err)
	case meta.ID != n.Name:
		err = fmt.Errorf("%w: its metadata has another id, %s", errRejected, meta.ID)
	case !d.dir.accept(m):
		err = fmt.Errorf("%w, %s", errForeign, strings.TrimSpace(meta.ClusterName+" "+meta.ClusterID))
		notify(d.changed)
	}
	if err != nil {
		id, reason := shorten(n.Name), shorten(err.Error())
		if d.limit.allow(id + " " + reason) {
			d.limit.log.Warn("gossip from a node that cannot be a member was ignored",
				"id", id, "name", meta.Name, "addr", n.Address(), "reason", reason)
		}
		return Member{}, err
	}
	if leaving {
		m.Status = oncelog.Left
	}
	return m, nil
}

// notify wakes the reader of c. If nobody is reading, the next read returns immediately.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

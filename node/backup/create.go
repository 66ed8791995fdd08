package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/memory"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// CreateNode is [File.Restore] for any state, which fill writes to an empty store. The new cluster gets the name
// clusterName.
func CreateNode(dir, name, clusterName string, fill func(*store.Store) error) (cluster uuid.UUID, err error) {
	if err := datadir.Reclaim(dir, func(own datadir.Identity) bool { return hasNoEntries(dir, own) }); err != nil {
		return uuid.Nil, err
	}
	draft, err := datadir.Create(dir)
	if err != nil {
		return uuid.Nil, err
	}
	draft.ClusterName = clusterName
	n := newNode{dir: dir, name: name, id: uuid.New(), cluster: uuid.New()}
	if err := n.write(draft, fill); err != nil {
		return uuid.Nil, errors.Join(fmt.Errorf("restore into %s: %w", dir, err), draft.Discard())
	}
	return n.cluster, nil
}

// hasNoEntries reports whether a node's store and Raft log are intact and empty.
func hasNoEntries(dir string, own datadir.Identity) bool {
	state, err := raftfsm.Verify(context.Background(), filepath.Join(dir, "store"), store.Options{})
	if err != nil || state.Applied.Index > 0 {
		return false
	}
	_, last, err := raftlog.Verify(context.Background(), dir, own.NodeID, own.ClusterID, state.Applied)
	return err == nil && last == 0
}

// newNode is the first node of a restored cluster.
type newNode struct {
	dir, name   string
	id, cluster uuid.UUID
}

func (n newNode) write(draft *datadir.Draft, fill func(*store.Store) error) error {
	at, former, err := n.writeStore(fill)
	if err != nil {
		return err
	}
	if err := raftlog.Begin(n.dir, n.id, at); err != nil {
		return err
	}
	return draft.Finish(n.name, n.id, n.cluster, former)
}

// writeStore returns the store's position, and the addresses of the old cluster's members.
func (n newNode) writeStore(fill func(*store.Store) error) (at store.RaftPosition, former []string, err error) {
	s, err := store.Open(filepath.Join(n.dir, "store"), store.Options{KeyCacheBytes: memory.ForKeys()})
	if err != nil {
		return at, nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := fill(s); err != nil {
		return at, nil, err
	}
	old, err := raftfsm.New(s, func(error) {})
	if err != nil {
		return at, nil, err
	}
	for _, server := range old.Configuration().Servers {
		former = append(former, transport.HostPort(server.Address))
	}
	// The address isn't known until the node starts. Other nodes learn it through gossip.
	first := raft.Server{ID: raft.ServerID(n.id.String()), Address: transport.ServerAddress(n.id.String(), "", n.name)}
	if at, err = raftfsm.Refound(s, n.cluster, first); err != nil {
		return at, nil, err
	}
	_, err = s.Flush()
	return at, former, err
}

// Load replaces a store's state with the backup that r returns, and verifies it. Its errors are those
// of [Open]. It uses ctx like [store.Store.Receive].
func Load(ctx context.Context, s *store.Store, r io.Reader) (Info, error) {
	info, _, err := readHeader(r)
	if err != nil {
		return Info{}, fmt.Errorf("header: %w", err)
	}
	incoming, err := s.Receive(ctx, r)
	if err != nil {
		return Info{}, err
	}
	if err := s.Swap(incoming); err != nil {
		return Info{}, err
	}
	fsm, err := raftfsm.New(s, func(error) {})
	if err != nil {
		return Info{}, err
	}
	if _, digest := fsm.State(); digest.String() != info.Digest {
		return Info{}, fmt.Errorf("%w: the content has the digest %s; the header says %s",
			oncelog.ErrCorrupt, digest, info.Digest)
	}
	return info, nil
}

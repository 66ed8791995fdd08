package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// CheckConfig returns the [ErrConfig] that [New] would return for a configuration, or nil.
func CheckConfig(c Config) error {
	if err := c.checkTestClock(); err != nil {
		return err
	}
	return c.withDefaults().validate()
}

// CheckDirectory returns an error if the configured node can't start in its data directory. It
// changes nothing. The error is an [ErrDirectoryInUse] if the node is running.
func (c Config) CheckDirectory() error {
	if err := datadir.Check(c.DataDir, c.Name, c.ClusterName); err != nil {
		return withAdvice(err)
	}
	_, cluster, err := datadir.Identify(c.DataDir)
	if err != nil {
		return err
	}
	return checkParts(c.DataDir, cluster)
}

// checkFree returns an error if another program is using the data directory or a port. Opening the
// node's parts would fail too, but only after the node has written to its directory.
func (c Config) checkFree() error {
	if _, _, err := datadir.Identify(c.DataDir); errors.Is(err, ErrDirectoryInUse) {
		return err
	}
	if c.Network != nil {
		return nil // the system's ports don't matter
	}
	var errs []error
	for _, a := range c.listenAddrs() {
		errs = append(errs, transport.CheckFree(a.what, a.addr, a.alsoUDP))
	}
	return errors.Join(errs...)
}

// Verified describes a data directory in which [Verify] found no damage.
type Verified struct {
	NodeID  uuid.UUID
	Name    string
	Cluster uuid.UUID
	// Store is the state on disk. The end of the Raft log may contain more events.
	Store raftfsm.Verified
	// FirstIndex and LastIndex are the first and last index of the Raft log, or 0 if it is empty.
	FirstIndex, LastIndex uint64
}

// Verify checks the data directory of a stopped node and changes nothing. It reads every event and
// every entry of the Raft log, and compares them with the indexes, the counters and the digest. The
// error names the corrupted part, or the evidence that entries were lost. It is an
// [ErrDirectoryInUse] if the node is running.
//
// Unless progress is nil, it's called often, with what the verification is doing and how much of that is done.
func Verify(
	ctx context.Context, dir string, progress func(step string, done, total uint64),
) (v Verified, err error) {
	ctx = store.OnProgress(ctx, progress)
	defer func() { err = withAdvice(err) }()
	own, lock, err := datadir.OpenStopped(dir)
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, durable.Release(lock)) }()
	v.NodeID = own.NodeID
	v.Name = own.Name
	v.Cluster = own.ClusterID
	if v.Store, err = raftfsm.Verify(ctx, filepath.Join(dir, "store"), store.Options{}); err != nil {
		return v, err
	}
	if c := v.Store.Cluster; !own.Owns(c, v.Store.Applied.Index) {
		return v, fmt.Errorf("%w: the store is of cluster %s, and %s says %s",
			oncelog.ErrCorrupt, c, filepath.Join(dir, datadir.IdentityFile), own.ClusterID)
	}
	v.FirstIndex, v.LastIndex, err = raftlog.Verify(ctx, dir, own.NodeID, own.ClusterID, v.Store.Applied)
	if err != nil {
		return v, err
	}
	end := max(v.LastIndex, v.Store.Applied.Index)
	if r := own.Regression; r != nil && !r.Intact && (r.Unbounded || end < r.Index) {
		return v, fmt.Errorf("%w: according to %s, %s has lost entries or a vote, and the node hasn't caught up yet",
			oncelog.ErrCorrupt, datadir.IdentityFile, filepath.Join(dir, raftlog.File))
	}
	return v, nil
}

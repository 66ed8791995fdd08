package node

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/archive"
	"github.com/oncelog/oncelog/raftfsm"
)

// copiedLog implements [archive.Log].
type copiedLog struct{ n *Node }

func (l copiedLog) Lineage() (ids archive.Lineage) {
	fsm := l.n.group.FSM
	if fsm.Cluster() == uuid.Nil {
		return nil
	}
	for _, a := range fsm.Ancestors() {
		ids = append(ids, a.Cluster)
	}
	return append(ids, fsm.Cluster())
}

func (l copiedLog) Parted() (positions []uint64) {
	for _, a := range l.n.group.FSM.Ancestors() {
		positions = append(positions, a.Events)
	}
	return positions
}

func (l copiedLog) Leads() uint64 {
	term, err := l.n.group.Leads()
	if err != nil || l.n.guard.MayAccept(oncelog.ErrUnavailable) != nil {
		return 0
	}
	return term
}

func (l copiedLog) IsSuperseded() bool {
	leader, known, _ := l.n.group.Leader()
	return known && leader != l.n.group.Self || l.n.guard.IsFenced()
}

func (l copiedLog) CatchUp(ctx context.Context) error {
	ctx, cancel := l.n.withTimeout(ctx)
	defer cancel()
	return l.n.group.CatchUp(ctx)
}

func (l copiedLog) Applied() uint64 { return l.n.group.Store.Applied().Index }

func (l copiedLog) State() (index, position uint64, digest raftfsm.Digest) {
	state, digest := l.n.group.FSM.State()
	return state.Applied.Index, state.Unique, digest
}

func (l copiedLog) Entry(index uint64) (*raft.Log, error) {
	var entry raft.Log
	err := l.n.group.Log.GetLog(index, &entry)
	return &entry, err
}

func (l copiedLog) Backlog(after uint64) (bytes int64, holdsUpPurge bool) {
	// A purge drops the erasure's own entry, so the backups must have passed it.
	return l.n.group.Truncation.SizeFrom(after).Data, l.n.group.FSM.Erasures().Index >= after
}

func (l copiedLog) PurgeDue() uint64 { return l.n.group.FSM.PurgeDue() }

func (l copiedLog) ManualChangesIn(entry *raft.Log) []string {
	return l.n.group.FSM.ManualChangesIn(entry)
}

func (l copiedLog) LastManualChanges() map[uuid.UUID]uint64 {
	last := make(map[uuid.UUID]uint64)
	for _, c := range l.n.group.FSM.ManualChanges() {
		last[c.Log] = c.Index
	}
	return last
}

func (l copiedLog) Overruled() uuid.UUID { return l.n.guard.Overruled() }

func (l copiedLog) OpenedIn() uint64 { return l.n.guard.OpenedIn() }

func (l copiedLog) Mark(ctx context.Context, mark raftfsm.Operation) error {
	if _, err := l.n.asCluster().Propose(ctx, mark); err != nil && !raftfsm.IsRejection(err) {
		return err
	}
	return nil
}

func (l copiedLog) Tick() time.Duration { return time.Duration(l.n.group.Tick()) * time.Millisecond }

func (l copiedLog) Backup() (*archive.Full, error) {
	b, err := l.n.newBackup()
	if err != nil {
		return nil, err
	}
	return &archive.Full{
		ReadCloser: b, Size: b.Size, Index: b.Info.LogIndex, Position: b.Info.Events, Time: b.ProcessedAt,
		Verify: b.VerifyChecksums,
	}, nil
}

func (l copiedLog) Peers() (reports []archive.Report) {
	answers, self := l.n.monitor.Answers(), l.n.group.Self
	for id, a := range answers {
		if id != self && a.Backup != nil && a.At.Equal(answers[self].At) {
			reports = append(reports, *a.Backup)
		}
	}
	return reports
}

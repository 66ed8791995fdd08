package consensus

import (
	"io"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// copyPause is the pause after a failure to create a copy of the store. Raft itself would retry, and log
// the error, with every new entry.
const copyPause = 500 * time.Millisecond

// copies is the snapshot store that Raft uses.
type copies struct{ *raftfsm.Snapshots }

// Open implements raft.SnapshotStore.
func (c copies) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := c.Snapshots.Open(id)
	if err != nil {
		time.Sleep(copyPause)
	}
	return meta, content, err
}

// InstallSnapshot implements raft.Transport.
func (t *raftTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress,
	request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	err := t.NetworkTransport.InstallSnapshot(id, to, request, response, data)
	if err == nil {
		// A copy counts like acknowledged entries: a follower that returns with less has lost data.
		if follower, err := uuid.Parse(string(id)); err == nil && response.Success {
			t.group.MatchIndexes.Note(follower, store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex})
		}
		return nil
	}
	if sent, ok := data.(*raftfsm.SentCopy); ok {
		// If this node's own files are corrupted, it would otherwise send the same copy forever.
		sent.Failed(err)
		// An open copy would keep old files and entries for as long as the follower is away. Raft closes it
		// again, and gets the same result.
		_ = sent.Close()
	}
	// Unlike entries, the copy can't be resent from here. Raft opens a new one after the error.
	t.awaitReturn(id, request.Term)
	return err
}

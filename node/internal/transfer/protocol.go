// Package transfer sends a copy of the store to another node, outside of Raft. A copy continues after a broken
// connection and after a restart of the receiver, for as long as the leader offers the same checkpoint.
//
// The package only puts verified files on the receiver's disk. Raft decides whether they replace its state.
//
// Each attempt has a connection of its own. Offers and reports are lines of JSON:
//
//	leader                                 receiver
//	offer                             ->
//	                                  <-   report "send", with the tables that it already has
//	snapshot stream of the other files ->
//	                                  <-   report "working", every second
//	                                  <-   report "ready"
//
// The receiver can end the attempt with its first report, for example with "no room".
package transfer

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"time"

	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// reportInterval is the time between two reports, and maxSilence is when either side drops a connection.
	reportInterval = time.Second
	maxSilence     = 10 * time.Second
	// patience is how long both sides keep a copy that doesn't advance. It's enough to reboot a machine. Until
	// then, the copy takes disk space and keeps erasures pending.
	patience = 10 * time.Minute
	// maxReport has room for the names of as many files as a snapshot stream can have.
	maxReport = 32 << 20
)

// copyID identifies a checkpoint.
type copyID struct {
	// LeaderTerm is the term in which it's sent. Index and Term are its position.
	LeaderTerm uint64 `json:"leader_term"`
	Index      uint64 `json:"index"`
	Term       uint64 `json:"term"`
	// Random tells checkpoints of the same position apart, because their files can differ.
	Random uint64 `json:"random"`
}

const idFormat = "%d-%d-%d-%x"

// String returns the id of the [store.Partial], which is all that a receiver knows after a restart.
func (id copyID) String() string {
	return fmt.Sprintf(idFormat, id.LeaderTerm, id.Index, id.Term, id.Random)
}

// parseID returns the zero id, which no leader offers, if text isn't an id.
func parseID(text string) (id copyID) {
	if _, err := fmt.Sscanf(text, idFormat, &id.LeaderTerm, &id.Index, &id.Term, &id.Random); err != nil {
		return copyID{}
	}
	return id
}

func (id copyID) position() store.RaftPosition {
	return store.RaftPosition{Index: id.Index, Term: id.Term}
}

// offer is the leader's first message.
type offer struct {
	ID   copyID `json:"id"`
	Size uint64 `json:"size"`
	// OnlyAsks means that no stream follows. The leader wants to know whether there is room.
	OnlyAsks bool `json:"only_asks,omitzero"`
}

// report is a message from the receiver.
type report struct {
	State  state    `json:"state"`
	Tables []string `json:"tables,omitzero"`
	// Moves changes whenever the copy advances.
	Moves uint64 `json:"moves,omitzero"`
	Error string `json:"error,omitzero"`
}

type state string

// All states except the first two end an attempt.
const (
	stateSend    state = "send"
	stateWorking state = "working"
	// stateReady means that Raft can respond to the snapshot without any more data.
	stateReady   state = "ready"
	stateNoSpace state = "no room"
	// After stateInterrupted, another attempt can continue. After stateRejected, this checkpoint is of no use.
	stateInterrupted state = "interrupted"
	stateRejected    state = "rejected"
)

// link is a connection whose reads fail after maxSilence.
type link struct{ net.Conn }

// Read implements [io.Reader].
func (l link) Read(p []byte) (int, error) {
	if err := l.SetReadDeadline(time.Now().Add(maxSilence)); err != nil {
		return 0, err
	}
	return l.Conn.Read(p)
}

// say sends a message. It has no deadline: a silent peer fails a read, or the end of the copy closes the link.
func (l link) say(message any) error { return json.NewEncoder(l).Encode(message) }

// readOffer can use a buffer of its own, because the leader sends nothing more until it has a report.
func (l link) readOffer() (o offer, err error) {
	line, err := bufio.NewReader(l).ReadSlice('\n')
	if err != nil {
		return o, err
	}
	err = json.Unmarshal(line, &o)
	return o, err
}

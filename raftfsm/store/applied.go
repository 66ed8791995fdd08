package store

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// ErrFormat is the error for data in a format that this program doesn't know.
var ErrFormat = errors.New("unknown format version")

// appliedStateLen is the length of an encoded appliedState:
//
//	 0  u8       version
//	 1  2 × u64  log index, term
//	17  4 × u64  received, unique, duplicates, conflicts
//	49  u64      blocks
//	57  32       digest chain
//	89  2 × u64  from version 5 on: the number of the last meter, and the hash of the meters
//	105  6 × u64  since version 7: the hash of the holds, and their counts
const (
	appliedStateLen = 1 + 7*8 + sha256.Size
	meteredStateLen = appliedStateLen + 2*8
)

// appliedState is the position of the last commit, with the counters and the digest of all events
// up to it. Every commit writes it in the same Pebble batch as the events.
type appliedState struct {
	position RaftPosition
	Counters
	blocks uint64
	chain  layout.Chain
	// raised is the highest version that raiseTo was called with, or 0. The version only rises as far as the features
	// in use require, so that a node can be downgraded until then.
	raised uint8
	// lastMeter is the number of the last meter that was ever created, or 0. meters is the sum of the
	// hashes of all definitions, counts and keys of refused events. The counts include the rows' hashes.
	lastMeter, meters uint64
	holds             holdsState
}

// raiseTo raises the version, unless it's higher already. Each version includes the earlier ones.
func (a *appliedState) raiseTo(v uint8) {
	a.raised = max(a.raised, v)
	a.holds.used = a.raised >= version.Holds
}

// Version returns the version of the store's format, see docs/formats.md.
func (s *lastCommit) Version() uint8 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.applied.version()
}

// version returns the version of the key space.
func (a *appliedState) version() uint8 {
	if a.hasMeters() {
		return max(a.raised, version.Meters)
	}
	return max(a.raised, version.First)
}

func (a *appliedState) hasMeters() bool { return a.lastMeter != 0 || a.meters != 0 }
func (a *appliedState) usesEras() bool  { return a.raised >= version.Eras }

// appendMeters appends what version 5 adds to the digest.
func (a *appliedState) appendMeters(dst []byte) []byte {
	// A store that never used meters must keep the digest that earlier versions have.
	if !a.hasMeters() {
		return dst
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, a.lastMeter), a.meters)
}

func (a *appliedState) encode() []byte {
	b := make([]byte, 0, meteredStateLen)
	b = append(b, a.version())
	for _, n := range a.numbers() {
		b = binary.BigEndian.AppendUint64(b, *n)
	}
	b = append(b, a.chain[:]...)
	if a.version() < version.Meters {
		return b
	}
	b = binary.BigEndian.AppendUint64(b, a.lastMeter)
	b = binary.BigEndian.AppendUint64(b, a.meters)
	return a.holds.appendTo(b)
}

func decodeAppliedState(value []byte) (appliedState, error) {
	var a appliedState
	if len(value) == 0 {
		return a, fmt.Errorf("%w: the applied state is empty", oncelog.ErrCorrupt)
	}
	if value[0] < version.First {
		return a, fmt.Errorf("%w %d, from before the first release; this program knows %d and converts no older one",
			ErrFormat, value[0], version.First)
	}
	if value[0] > version.Latest {
		return a, fmt.Errorf("%w %d; this program knows %d to %d",
			ErrFormat, value[0], version.First, version.Latest)
	}
	if value[0] > version.First {
		a.raiseTo(value[0])
	}
	// Each version only appends to the one before, so the newest part is decoded and cut off first.
	if a.holds.used {
		if len(value) != meteredStateLen+holdsStateLen {
			return a, fmt.Errorf("%w: applied state of %d bytes", oncelog.ErrCorrupt, len(value))
		}
		for i, n := range a.holds.numbers() {
			*n = binary.BigEndian.Uint64(value[meteredStateLen+8*i:])
		}
		value = value[:meteredStateLen]
	}
	if value[0] >= version.Meters && len(value) == meteredStateLen {
		meters := value[appliedStateLen:]
		a.lastMeter = binary.BigEndian.Uint64(meters)
		a.meters = binary.BigEndian.Uint64(meters[8:])
	} else if value[0] >= version.Meters || len(value) != appliedStateLen {
		return a, fmt.Errorf("%w: applied state of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	value = value[1:]
	for _, n := range a.numbers() {
		*n = binary.BigEndian.Uint64(value)
		value = value[8:]
	}
	copy(a.chain[:], value)
	// Each received event is either new or a duplicate, and only a duplicate can conflict.
	if a.Received != a.Unique+a.Duplicates || a.Conflicts > a.Duplicates {
		return a, fmt.Errorf("%w: counters do not add up: %+v", oncelog.ErrCorrupt, a.Counters)
	}
	return a, nil
}

// numbers returns the numeric fields in the order of the encoding.
func (a *appliedState) numbers() [7]*uint64 {
	return [...]*uint64{
		&a.position.Index, &a.position.Term, &a.Received, &a.Unique, &a.Duplicates, &a.Conflicts, &a.blocks,
	}
}

// readAppliedState returns the applied state, or the zero appliedState if the database is empty.
func readAppliedState(it *pebble.Iterator) (appliedState, error) {
	if it.SeekPrefixGE(appliedStateKey()) {
		value, err := it.ValueAndErr()
		if err != nil {
			return appliedState{}, err
		}
		return decodeAppliedState(value)
	}
	if err := it.Error(); err != nil {
		return appliedState{}, err
	}
	// Every commit writes the applied state, so only an empty database may lack it. Taking any other for a
	// new one would hand out its ids again.
	if it.First() {
		return appliedState{}, fmt.Errorf("%w: the applied state is missing", oncelog.ErrCorrupt)
	}
	return appliedState{}, nil
}

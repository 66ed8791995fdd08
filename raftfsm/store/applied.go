package store

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// ErrFormat is the error for data in a format that this program doesn't know.
var ErrFormat = errors.New("unknown format version")

// appliedStateVersion is the version of the whole key space.
// A store changes to extendedVersion with its first schema or erasure, to meteredVersion with its
// first meter, to filteredVersion with [Step.Filters], to holdsVersion with [Step.Holds], to
// balancesVersion with its first balance, to statementsVersion with its first balance that has statements, to
// functionsVersion with its first meter that isn't [meter.Meter.IsClassic], or gets a keep later, to
// erasVersion with its first retention rule that lets keys expire, and to thresholdsVersion with its first thresholds.
// Earlier versions would ignore those, so they must not open the store after that.
const (
	appliedStateVersion = 3
	extendedVersion     = 4
	meteredVersion      = 5
	filteredVersion     = 6
	holdsVersion        = 7
	balancesVersion     = 8
	statementsVersion   = 9
	functionsVersion    = 10
	erasVersion         = 11
	thresholdsVersion   = 12
)

// appliedStateLen is the length of an encoded appliedState:
//
//	 0  u8       version, 3 to 12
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
	// extended means that the version is at least extendedVersion, and filtered that it's at
	// least filteredVersion.
	extended, filtered bool
	// lastMeter is the number of the last meter that was ever created, or 0. meters is the sum of the
	// hashes of all definitions, counts and keys of refused events. The counts include the rows' hashes.
	lastMeter, meters uint64
	holds             holdsState
	// balances means that the version is at least balancesVersion. It requires holds.used.
	balances bool
	// statements means that the version is at least statementsVersion. It requires balances.
	statements bool
	// functions means that the version is at least functionsVersion. It requires statements.
	functions bool
	// eras means that the version is at least erasVersion. It requires functions.
	eras bool
	// thresholds means that the version is thresholdsVersion. It requires eras.
	thresholds bool
}

// raiseFor raises the version as far as a new meter requires.
func (a *appliedState) raiseFor(m *meter.Meter) {
	switch {
	case !m.IsClassic():
		a.raiseTo(functionsVersion)
	case m.Statements:
		a.raiseTo(statementsVersion)
	case m.IsBalance():
		a.raiseTo(balancesVersion)
	}
}

// raiseTo raises the version to balancesVersion or a later one. Each version includes the earlier ones.
func (a *appliedState) raiseTo(version int) {
	a.holds.used = true
	a.balances = true
	a.statements = a.statements || version >= statementsVersion
	a.functions = a.functions || version >= functionsVersion
	a.eras = a.eras || version >= erasVersion
	a.thresholds = a.thresholds || version >= thresholdsVersion
}

// appendMeters appends what version 5 adds to the applied state and to its hashes.
func (a *appliedState) appendMeters(dst []byte) []byte {
	// A store that never used meters must keep the bytes and the digest that earlier versions have.
	if a.lastMeter == 0 && a.meters == 0 {
		return dst
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, a.lastMeter), a.meters)
}

func (a *appliedState) encode() []byte {
	b := make([]byte, 0, meteredStateLen)
	// The version only rises as far as the features in use require, so that a node can be downgraded until
	// then. Each check below overrides the ones before it.
	b = append(b, appliedStateVersion)
	if a.extended {
		b[0] = extendedVersion
	}
	for _, n := range a.numbers() {
		b = binary.BigEndian.AppendUint64(b, *n)
	}
	b = a.appendMeters(append(b, a.chain[:]...))
	if len(b) == meteredStateLen {
		b[0] = meteredVersion
	}
	if a.filtered {
		b = b[:meteredStateLen] // without meters, their numbers are 0
		b[0] = filteredVersion
	}
	if a.holds.used {
		// The holds have a fixed offset. Without meters, the slice's spare capacity supplies zeros in their
		// place.
		b = a.holds.appendTo(b[:meteredStateLen])
		b[0] = holdsVersion
	}
	if a.balances {
		b[0] = balancesVersion
	}
	if a.statements {
		b[0] = statementsVersion
	}
	if a.functions {
		b[0] = functionsVersion
	}
	if a.eras {
		b[0] = erasVersion
	}
	if a.thresholds {
		b[0] = thresholdsVersion
	}
	return b
}

func decodeAppliedState(value []byte) (appliedState, error) {
	var a appliedState
	if len(value) == 0 {
		return a, fmt.Errorf("%w: the applied state is empty", oncelog.ErrCorrupt)
	}
	if value[0] < appliedStateVersion {
		return a, fmt.Errorf("%w %d, from before the first release; this program knows %d and converts no older one",
			ErrFormat, value[0], appliedStateVersion)
	}
	if value[0] > thresholdsVersion {
		return a, fmt.Errorf("%w %d; this program knows %d to %d",
			ErrFormat, value[0], appliedStateVersion, thresholdsVersion)
	}
	a.balances = value[0] >= balancesVersion
	a.statements = value[0] >= statementsVersion
	a.functions = value[0] >= functionsVersion
	a.eras = value[0] >= erasVersion
	a.thresholds = value[0] >= thresholdsVersion
	// Each version only appends to the one before, so the newest part is decoded and cut off first.
	a.holds.used = value[0] >= holdsVersion
	if a.holds.used {
		if len(value) != meteredStateLen+holdsStateLen {
			return a, fmt.Errorf("%w: applied state of %d bytes", oncelog.ErrCorrupt, len(value))
		}
		for i, n := range a.holds.numbers() {
			*n = binary.BigEndian.Uint64(value[meteredStateLen+8*i:])
		}
		value = value[:meteredStateLen]
	}
	if value[0] >= meteredVersion && len(value) == meteredStateLen {
		meters := value[appliedStateLen:]
		a.lastMeter = binary.BigEndian.Uint64(meters)
		a.meters = binary.BigEndian.Uint64(meters[8:])
	} else if value[0] >= meteredVersion || len(value) != appliedStateLen {
		return a, fmt.Errorf("%w: applied state of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	a.extended = value[0] >= extendedVersion
	a.filtered = value[0] >= filteredVersion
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

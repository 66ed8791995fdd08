package scenarios

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/loadgen"
)

// ledger records the receipts for each key. Use it if the load never retries, or if only the ids
// matter.
type ledger struct {
	// mu guards the fields below.
	mu sync.Mutex
	// ids has the id in the latest receipt for each key. stored counts the receipts with the status
	// "stored".
	ids    map[oncelog.Key]uint64
	stored map[oncelog.Key]int
	faults []string
}

func newLedger() ledger {
	return ledger{ids: make(map[oncelog.Key]uint64), stored: make(map[oncelog.Key]int)}
}

// record is a [loadgen.Config.History].
func (l *ledger) record(op loadgen.Operation) {
	if op.Outcome != loadgen.Stored && op.Outcome != loadgen.Duplicate {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if first, ok := l.ids[op.Key]; ok && first != op.ID {
		l.faults = append(l.faults, fmt.Sprintf("%v was told the ids %d and %d", op.Key, first, op.ID))
	}
	l.ids[op.Key] = op.ID
	if op.Outcome == loadgen.Stored {
		l.stored[op.Key]++
		if l.stored[op.Key] > 1 {
			l.faults = append(l.faults, fmt.Sprintf("%v was stored %d times", op.Key, l.stored[op.Key]))
		}
	}
}

// add records a receipt.
func (l *ledger) add(r oncelog.Receipt) {
	op := loadgen.Operation{Key: r.Key, ID: r.ID, Outcome: loadgen.Duplicate}
	if r.Status == oncelog.Stored {
		op.Outcome = loadgen.Stored
	}
	l.record(op)
}

// requireHeld checks that no event is lost or stored twice: all nodes must have all acknowledged
// events, with the ids in the receipts.
func (l *ledger) requireHeld(t *testing.T, nodes []cluster.Contents) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	require.Empty(t, l.faults)
	require.NotEmpty(t, l.ids)
	require.NotEmpty(t, nodes)
	for _, n := range nodes {
		found := 0
		for _, e := range n.Entries {
			if id, ok := l.ids[e.Key]; ok {
				require.Equal(t, id, e.ID, "%v on %s", e.Key, n.Node)
				found++
			}
		}
		require.Equal(t, len(l.ids), found, "acknowledged keys on %s", n.Node)
	}
}

package meter_test

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// The state machine's model test covers the rules. This test covers the two limits, which it can't reach.
func TestTheLedgerIsBounded(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var l meter.Ledger
	row := meter.AppendKey(nil, 1, nil, 0)
	key := func(n int) (key meter.HoldKey) {
		binary.BigEndian.PutUint32(key[:], uint32(n))
		return key
	}
	place := func(n int, deadline uint64) meter.Reason {
		want := meter.Want{Share: meter.Share{Row: string(row), Amount: eval.AmountOf(1)}, Limit: eval.AmountOf(1e9)}
		reason, _ := l.Place(key(n), &meter.Request{Deadline: deadline, Wants: []meter.Want{want}}, func(uint32) bool { return true })
		l.Commit()
		return reason
	}
	for n := range meter.MaxHolds {
		if place(n, 10) != 0 {
			t.Fatalf("hold %d is not granted", n)
		}
	}
	require.Equal(t, meter.TooManyHolds, place(meter.MaxHolds, 10))
	require.Zero(t, place(0, 20), "a repetition needs no room")

	l.Expire(10)
	require.Zero(t, l.Expired)
	l.Expire(11)
	require.Equal(t, uint64(meter.MaxExpiries), l.Expired)
	require.Equal(t, []uint64{20, 0, 0, 10}, []uint64{
		l.Deadline(key(0)), l.Deadline(key(1)), l.Deadline(key(meter.MaxExpiries)), l.Deadline(key(meter.MaxExpiries + 1)),
	}, "holds expire in the order of their deadlines and keys")
	require.Equal(t, "490000", l.Held(row).String())
	require.Zero(t, place(meter.MaxHolds, 10))
}

// A ledger with many holds has a filter, which is refreshed several times here.
func TestEveryHoldOfALargeLedgerIsFound(t *testing.T) {
	t.Parallel()
	const holds, open = 100_000, 30_000
	var l meter.Ledger
	keys, random := make([]meter.HoldKey, holds), rand.NewChaCha8([32]byte{})
	for i := range holds + open {
		if i < holds {
			_, _ = random.Read(keys[i][:])
			l.Place(keys[i], &meter.Request{Deadline: 1}, func(uint32) bool { return true })
		}
		if i >= open {
			l.Settle(keys[i-open])
		}
		l.Commit()
	}
	require.Equal(t, meter.HoldCounts{Granted: holds, Settled: holds}, l.HoldCounts)
}

// The ledger keeps sums with many digits in another form.
func TestHeldSumsOfAnyLengthAreExact(t *testing.T) {
	t.Parallel()
	var l meter.Ledger
	row := meter.AppendKey(nil, 1, nil, 0)
	limit, _ := eval.ParseAmount([]byte("1e30"))
	sums := []string{"0", "999999999990", "1000000000000", "1000000000000.00000000000000000001"}
	for i, text := range []string{"999999999990", "10", "1e-20"} {
		amount, _ := eval.ParseAmount([]byte(text))
		want := meter.Want{Share: meter.Share{Row: string(row), Amount: amount}, Limit: limit}
		l.Place(meter.HoldKey{byte(i)}, &meter.Request{Wants: []meter.Want{want}}, nil)
		require.Equal(t, sums[i+1], l.Held(row).String())
	}
	for i := 2; i >= 0; i-- {
		l.Settle(meter.HoldKey{byte(i)})
		require.Equal(t, sums[i], l.Held(row).String())
	}
}

package raftfsm

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// setRules is NewSetThresholds for the old rules, or NewSetNewRules.
type setRules func(number uint32, t oncelog.Thresholds) Operation

// wallet is a log with one balance. All its times are seconds since 1970.
type wallet struct {
	*replica
	h    history
	logs []*raft.Log
}

var walletThresholds = oncelog.Thresholds{Notices: "billing", Percent: []string{"80"}, Balance: []string{"5"}}

func newWallet(t *testing.T, definition string) *wallet {
	w := &wallet{replica: newReplica(t)}
	t.Cleanup(w.close)
	w.add(w.h.members(nodeA))
	w.operate(0, NewCreateMeter([]byte(definition)))
	return w
}

func (w *wallet) add(log *raft.Log) {
	w.logs = append(w.logs, log)
	require.NoError(w.t, w.apply(log).Err)
}

func (w *wallet) operate(stamp int64, o Operation) {
	number := uint64(len(w.logs))
	entry := EncodeOperations(operationsOf(nodeA, 1, number, number, o))
	Stamp(entry, stamp*int64(time.Second))
	w.add(w.h.command(entry))
}

// booking is an event of one customer. stamp is the leader's clock.
type booking struct {
	stamp, timestamp int64
	topic, fields    string
}

func use(stamp, timestamp int64, usd float64) booking {
	return booking{stamp, timestamp, "usage", fmt.Sprintf(`"usd":%v`, usd)}
}

func allow(stamp, timestamp int64, usd float64, starts, expires int64) booking {
	text := func(second int64) string { return time.Unix(second, 0).UTC().Format(time.RFC3339) }
	return booking{stamp, timestamp, "grant", fmt.Sprintf(`"usd":%v,"starts":%q,"expires":%q`, usd, text(starts), text(expires))}
}

func topUp(stamp, timestamp int64, usd float64) booking {
	return booking{stamp, timestamp, "grant", fmt.Sprintf(`"usd":%v,"expires":"never"`, usd)}
}

// book stores an event, and returns its notice, if it has caused one.
func (w *wallet) book(t *testing.T, org string, b booking) (n oncelog.Notice) {
	number, cause := uint64(len(w.logs)), w.store.LastID()+1
	e := event(b.topic, fmt.Sprint(number), fmt.Sprintf(`{"org":%q,%s}`, org, b.fields))
	e.Timestamp = time.Unix(b.timestamp, 0)
	w.add(w.h.command(command(batchOf(nodeA, 1, number, number, e), b.stamp*int64(time.Second))))
	for r, err := range w.store.Events(t.Context(), oncelog.Query{After: cause}) {
		require.NoError(t, err)
		n, err = oncelog.ParseNotice(r.Payload)
		require.NoError(t, err)
	}
	return n
}

// noticesOf lists the notices of some bookings, each with the number of its cause, as in "2: 80% and 5".
func (w *wallet) noticesOf(t *testing.T, bookings ...booking) string {
	var all []string
	for i, b := range bookings {
		switch r := w.book(t, "acme", b).Reached; {
		case r.Percent != "" && r.Balance != "":
			all = append(all, fmt.Sprintf("%d: %s%% and %s", i+1, r.Percent, r.Balance))
		case r.Percent != "":
			all = append(all, fmt.Sprintf("%d: %s%%", i+1, r.Percent))
		case r.Balance != "":
			all = append(all, fmt.Sprintf("%d: %s", i+1, r.Balance))
		}
	}
	return strings.Join(all, ", ")
}

// fortyDays is how wrong a wrong clock is.
const fortyDays = 40 * 24 * 60 * 60

// ruleCases have the notices of the new rules and of the old ones.
var ruleCases = []struct {
	name     string
	bookings []booking
	new, old string
}{
	{"renewals below the threshold", []booking{
		allow(1, 1, 4, 0, 100), allow(1, 1, 4, 100, 200), allow(1, 1, 4, 200, 300), use(101, 101, 1), use(201, 201, 1),
	}, "", "4: 5, 5: 5"},
	{"a smaller renewal", []booking{
		allow(1, 1, 9, 0, 100), allow(1, 1, 4, 100, 200), use(101, 101, 1), use(102, 102, 1),
	}, "3: 5", "3: 5"},
	{"each renewal is used up", []booking{
		allow(1, 1, 100, 0, 100), allow(1, 1, 100, 100, 200), use(2, 2, 90), use(101, 101, 90),
	}, "3: 80%, 4: 80%", "3: 80%, 4: 80%"},
	{"a settlement just after the expiry", []booking{
		allow(1, 1, 6, 0, 100), use(101, 99, 5.1), use(102, 102, 0.1),
	}, "2: 5", ""},
	{"a late refund", []booking{
		allow(1, 1, 6, 0, 100), use(2, 2, 2), use(101, 2, -2), use(102, 102, 1),
	}, "2: 5", "2: 5, 4: 5"},
	{"late usage of an expired allowance", []booking{
		allow(1, 1, 100, 0, 100), allow(1, 1, 100, 100, 200), use(101, 99, 99),
	}, "", ""},
	{"an unused allowance expires next to a used one", []booking{
		allow(1, 1, 100, 0, 200), allow(1, 1, 100, 50, 100), use(2, 2, 70), use(51, 40, 15), use(101, 101, 1),
	}, "5: 80%", ""},
	{"an allowance comes and goes between two events", []booking{
		allow(1, 1, 9, 50, 100), use(101, 101, 1),
	}, "2: 5", "2: 5"},
	{"a sender is 3 s ahead", []booking{
		allow(1, 4, 100, 4, 100), use(1, 4, 85), use(2, 2, 1), use(9, 12, 8),
	}, "2: 80%", ""},
	{"a sender is an hour ahead", []booking{
		allow(1, 3601, 100, 3601, 9000), use(1, 3601, 85), use(4000, 7600, 1),
	}, "3: 80%", ""},
	{"a sender is ahead of the expiry by years", []booking{
		allow(1, 1, 100, 0, 100), use(2, 1e9, 1), use(3, 3, 85),
	}, "3: 80%", "3: 80%"},
	{"the leader was ahead", []booking{
		{fortyDays, 1, "other", `"n":1`}, allow(2, 2, 100, 0, 100), use(3, 3, 85), use(4, 4, 11),
	}, "3: 80%, 4: 5", ""},
	{"the leader is ahead during a grant", []booking{
		allow(fortyDays, 1, 100, 0, 100), use(3, 3, 85), use(4, 4, 11),
	}, "2: 80%, 3: 5", ""},
	{"the leader is ahead during usage", []booking{
		allow(1, 1, 100, 0, 100), use(2, 2, 85), use(fortyDays, 1, 1), use(4, 4, 1), use(5, 5, 10),
	}, "2: 80%, 5: 5", "2: 80%"},
	{"the leader is ahead during a crossing", []booking{
		allow(1, 1, 9, 0, 1000), use(fortyDays, 2, 5), use(3, 3, 1), topUp(4, 4, 9), use(5, 5, 8),
	}, "2: 5, 5: 80% and 5", "5: 5"},
	{"very late usage leaves an expiry to the next event", []booking{
		allow(1, 1, 9, 0, 100), use(5000, 99, 1), use(5001, 5001, 1),
	}, "3: 5", "3: 5"},
	{"a very late settlement", []booking{
		allow(1, 1, 6, 0, 100), use(5000, 99, 5.1), use(5001, 5001, 1),
	}, "2: 5", ""},
	{"a very late refund", []booking{
		allow(1, 1, 6, 0, 100), use(2, 2, 2), use(5000, 2, -2), use(5001, 5001, 1),
	}, "2: 5", "2: 5, 4: 5"},
	{"the leader was ahead, and a sender has archived a valid allowance", []booking{
		{fortyDays, 1, "other", `"n":1`}, allow(2, 2, 100, 0, 1000), use(3, 3, 85), use(4, 2*fortyDays, 0), topUp(5, 5, 1),
	}, "3: 80%", "4: 5"},
	{"the leader is behind", []booking{
		allow(1, 1, 100, 0, 100), use(2, 2, 85), use(-fortyDays, 3, 1), use(-fortyDays, -5, 1), use(4, 4, 1),
	}, "2: 80%", "2: 80%"},
	{"the next leader is slightly behind", []booking{
		allow(1, 1, 9, 0, 100), use(101, 101, 1), use(99, 99, 1), use(102, 102, 1),
	}, "2: 5", "2: 5"},
	{"a skipped grant", []booking{
		allow(1, 1, 9, 0, 100), allow(101, 101, -1, 7, 8), use(102, 102, 1),
	}, "3: 5", "3: 5"},
}

func TestTheNoticesOfBothRules(t *testing.T) {
	t.Parallel()
	for _, c := range ruleCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			run := func(set setRules) string {
				w := newWallet(t, pinnedBalance)
				w.operate(0, set(1, walletThresholds))
				return w.noticesOf(t, c.bookings...)
			}
			require.Equal(t, c.old, run(NewSetThresholds), "the old rules")
			require.Equal(t, c.new, run(NewSetNewRules), "the new rules")
		})
	}
}

func TestTheNewRulesBeginWhenTheyAreSet(t *testing.T) {
	t.Parallel()
	w := newWallet(t, pinnedBalance)
	w.noticesOf(t, allow(1, 1, 100, 10, 100), use(11, 11, 85))
	w.book(t, "idle", allow(12, 12, 9, 0, 100))
	w.operate(15, NewSetThresholds(1, walletThresholds))
	require.EqualValues(t, 12, w.store.Version())
	require.False(t, w.fsm.Uses(KindNoticeRules))

	w.operate(20, NewSetNewRules(1, walletThresholds))
	require.EqualValues(t, 13, w.store.Version())
	require.True(t, w.fsm.Uses(KindNoticeRules))
	require.Empty(t, w.noticesOf(t, use(21, 21, 1)), "the customer was already beyond")

	w.operate(101, NewSetNewRules(1, oncelog.Thresholds{Notices: "billing", Balance: []string{"5"}}))
	require.Equal(t, "5", w.book(t, "idle", use(102, 102, 1)).Reached.Balance, "a change loses no expiry")

	w.operate(103, NewSetThresholds(1, oncelog.Thresholds{}))
	w.noticesOf(t, allow(104, 104, 100, 104, 200), use(105, 105, 99))
	w.operate(106, NewSetNewRules(1, walletThresholds))
	require.Empty(t, w.noticesOf(t, use(107, 107, 1)), "it has crossed them while they were off")
}

// As for [TestTheFormatOfMetersNeverChanges], don't update the golden file.
func TestTheFormatOfTheNewRulesNeverChanges(t *testing.T) {
	t.Parallel()
	o := NewSetNewRules(1, walletThresholds)
	var got strings.Builder
	fmt.Fprintf(&got, "kind %d, code %d, %s\n", o.Kind(), o.Code, o.Argument)
	for _, c := range ruleCases {
		w := newWallet(t, pinnedBalance)
		w.operate(1, o)
		w.noticesOf(t, c.bookings...)
		_, digest := w.fsm.State()
		fmt.Fprintf(&got, "%s: %s\n", c.name, digest)
	}
	want, err := os.ReadFile("testdata/new_rules.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}

package raftfsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A changeScenario has a balance and a plain meter, which get the same changes.
const changedWallet, changedPlain = 1, 2

// charge is the payload of usage or a grant. Revision is the index of the revision that was current when it was sent.
type charge struct {
	Customer string `json:"customer"`
	Status   int    `json:"status"`
	USD      any    `json:"usd,omitempty"`
	Cost     any    `json:"cost,omitempty"`
	Price    any    `json:"price,omitempty"`
	Expires  string `json:"expires,omitempty"`
	Revision int    `json:"revision"`
}

// amount returns the first number among the aliases, and otherwise that in usd.
func (c *charge) amount(aliases []string) (_ int, ok bool) {
	values := map[string]any{"usd=cost": c.Cost, "usd=price": c.Price, "": c.USD}
	for _, name := range append(slices.Clip(aliases), "") {
		if number, ok := values[name].(float64); ok {
			return int(number), true
		}
	}
	return 0, false
}

func (c *charge) isMeasured(topic string, r oncelog.MeterRevision) bool {
	holds := map[string]bool{"status<400": c.Status < 400, "topic!=batch": topic != "batch"}
	_, hasAmount := c.amount(r.Aliases)
	return hasAmount && r.Topics.Match(topic) && !slices.ContainsFunc(r.Where, func(text string) bool { return !holds[text] })
}

// changeScenario draws a log. It doesn't predict balances: it compares all that users can read with the stored events.
type changeScenario struct {
	scenario
	t *rapid.T
	h history
	// checks has a function for each batch of each entry, which receives that batch's result.
	checks  [][]func(BatchResult)
	batches uint64
	now     time.Time
	// revisions lacks the positions.
	revisions []oncelog.MeterRevision
	protected bool
	events    int
	// held has the amount of each open hold, and unsettled the events of the holds that were asked for.
	held      map[oncelog.Key]int
	unsettled []oncelog.Event
	// prepaid has the stored events that had a limit.
	prepaid map[uint64]bool
}

// add adds a batch, sometimes to the previous entry.
func (s *changeScenario) add(b Batch, check func(BatchResult)) {
	s.batches++
	b.Session, b.Number, b.OldestOpen = SessionID{Node: nodeA, Run: 1}, s.batches, 1
	data, last := command(b, s.now.UnixNano()), len(s.logs)-1
	if s.checks[last] == nil || rapid.Bool().Draw(s.t, "new entry") {
		s.logs, s.checks = append(s.logs, s.h.command(data)), append(s.checks, []func(BatchResult){check})
		return
	}
	s.logs[last].Data, s.checks[last] = Join(s.logs[last].Data, data), append(s.checks[last], check)
	Stamp(s.logs[last].Data, s.now.UnixNano())
}

func (s *changeScenario) operate(o Operation, want error) {
	s.add(Batch{Operations: []Operation{o}}, func(r BatchResult) { require.ErrorIs(s.t, r.Err, want) })
}

// endEntry adds an entry that no batch joins.
func (s *changeScenario) endEntry() {
	s.logs, s.checks = append(s.logs, s.h.members(nodeA)), append(s.checks, nil)
}

func (s *changeScenario) create() {
	first := oncelog.MeterRevision{Topics: []string{"usage"}, Aliases: rapid.SampledFrom([][]string{nil, nil, {"usd=price"}}).Draw(s.t, "first")}
	s.revisions = []oncelog.MeterRevision{first}
	wallet := oncelog.Meter{Name: "wallet", Topics: first.Topics, Aliases: first.Aliases, Sum: "usd", By: []string{"customer"}, Grants: "grant"}
	plain := wallet
	plain.Name, plain.Grants, plain.Also.Sum = "plain", "", []string{"status"}
	for _, m := range []oncelog.Meter{wallet, plain} {
		definition, err := meter.DefineWithStatements(&m)
		require.NoError(s.t, err)
		s.operate(NewCreateMeter(definition), nil)
	}
	s.endEntry()
}

func (s *changeScenario) change() {
	c := oncelog.MeterChange{
		Topics:    rapid.SampledFrom([][]string{nil, nil, {"usage", "batch"}, {"batch", "usage*"}, {"usage"}}).Draw(s.t, "topics"),
		Where:     rapid.SampledFrom([][]string{nil, {}, {"status<400"}, {"status<400", "topic!=batch"}}).Draw(s.t, "where"),
		Aliases:   rapid.SampledFrom([][]string{nil, {}, {"usd=cost"}, {"usd=cost", "usd=price"}, {"usd=price", "usd=cost"}}).Draw(s.t, "aliases"),
		Protected: rapid.Ptr(rapid.Bool(), true).Draw(s.t, "protected"),
	}
	before := s.revisions[len(s.revisions)-1]
	given := func(list, otherwise []string) []string {
		if list == nil {
			return otherwise
		}
		return append([]string(nil), list...)
	}
	next := oncelog.MeterRevision{Topics: given(c.Topics, before.Topics), Where: given(c.Where, before.Where), Aliases: given(c.Aliases, before.Aliases)}
	var want error
	if slices.ContainsFunc(chargedTopics, func(topic string) bool { return before.Topics.Match(topic) && !next.Topics.Match(topic) }) {
		want = ErrBadChange
	}
	s.operate(NewChangeMeter(changedWallet, c), want)
	s.operate(NewChangeMeter(changedPlain, c), want)
	if want == nil && fmt.Sprint(next) != fmt.Sprint(before) {
		s.revisions = append(s.revisions, next)
	}
	if want == nil && c.Protected != nil {
		s.protected = *c.Protected
	}
	if s.protected {
		s.operate(NewRemoveMeter(changedWallet), ErrMeterProtected)
	}
}

var (
	chargedTopics = []string{"usage", "usage", "batch", "usage.eu"}
	genCharge     = rapid.SampledFrom([]any{nil, nil, 1.0, 2.0, 5.0, 11.0, -3.0, "free"})
)

// drawEvent returns a new event, which may be a refund.
func (s *changeScenario) drawEvent() (oncelog.Event, charge) {
	t := s.t
	c := charge{
		Customer: rapid.SampledFrom([]string{"acme", "bolt"}).Draw(t, "customer"), Status: rapid.SampledFrom([]int{200, 200, 500}).Draw(t, "status"),
		USD: genCharge.Draw(t, "usd"), Cost: genCharge.Draw(t, "cost"), Price: genCharge.Draw(t, "price"), Revision: len(s.revisions) - 1,
	}
	s.events++
	e := oncelog.Event{Topic: rapid.SampledFrom(chargedTopics).Draw(t, "topic"), EventID: fmt.Sprint(s.events), Source: "test"}
	e.Timestamp = s.now.AddDate(0, 0, -rapid.SampledFrom([]int{0, 0, 40}).Draw(t, "age"))
	e.Payload, _ = json.Marshal(c)
	return e, c
}

// grant has aliases too, which must not count.
func (s *changeScenario) grant() {
	e, c := s.drawEvent()
	c.USD, c.Expires = 20.0, rapid.SampledFrom([]string{oncelog.Never, s.now.AddDate(0, 0, 25).Format(time.RFC3339)}).Draw(s.t, "expires")
	e.Topic = "grant"
	e.Payload, _ = json.Marshal(c)
	s.add(Batch{Events: 1, Records: records(e)}, func(r BatchResult) { require.NoError(s.t, r.Err) })
}

func (s *changeScenario) publish() {
	var b Batch
	var checks []func(store.Outcome)
	// The meters read the largest batch ahead.
	for range rapid.SampledFrom([]int{1, 1, 2, 3, 3, 5, 5, 70}).Draw(s.t, "events") {
		e, c := s.drawEvent()
		if len(s.unsettled) > 0 && rapid.IntRange(0, 3).Draw(s.t, "settlement") == 0 {
			e.Topic, e.EventID, s.unsettled = s.unsettled[0].Topic, s.unsettled[0].EventID, s.unsettled[1:]
		}
		limits := []meter.Limit{{Meter: changedWallet}}[:rapid.IntRange(0, 1).Draw(s.t, "limits")]
		b.Events, b.Records, b.Limits = b.Events+1, store.AppendRecord(b.Records, &e), b.Limits.Append(limits)
		isUnmeasured := len(limits) > 0 && !c.isMeasured(e.Topic, s.revisions[c.Revision])
		checks = append(checks, func(o store.Outcome) {
			require.Equal(s.t, isUnmeasured, o.Refusal.Reason == meter.Unmeasured, "the refusal of %s", e.Payload)
			s.prepaid[o.ID] = len(limits) > 0
			delete(s.held, e.Key())
		})
	}
	s.add(b, func(r BatchResult) {
		for i, check := range checks {
			check(r.Outcomes[i])
		}
	})
}

func (s *changeScenario) hold() {
	e, c := s.drawEvent()
	amount, _ := c.amount(s.revisions[c.Revision].Aliases)
	isHoldable := amount >= 0 && c.isMeasured(e.Topic, s.revisions[c.Revision])
	b := Batch{Events: 1, Records: records(e)}
	b.Limits, b.Holds = b.Limits.Append([]meter.Limit{{Meter: changedWallet}}), b.Holds.Append(meter.HolderOf("one"), 1000)
	s.unsettled = append(s.unsettled, e)
	s.add(b, func(r BatchResult) {
		require.Equal(s.t, isHoldable, r.Outcomes[0].Refusal.Reason != meter.NotHoldable, "the hold of %s", e.Payload)
		if !r.Outcomes[0].IsRefused() {
			s.held[e.Key()] = amount
		}
	})
}

// draw starts a new part of the log, and applies it to a leader, one entry at a time.
func (s *changeScenario) draw(leader *replica) {
	s.logs, s.checks, s.results = nil, nil, nil
	s.endEntry()
	if s.revisions == nil {
		s.create()
	}
	watch := func() {
		low := rapid.SampledFrom([]string{"0", "9"}).Draw(s.t, "threshold")
		s.operate(NewSetNewRules(changedWallet, oncelog.Thresholds{Notices: "billing", Balance: []string{low}}), nil)
	}
	wait := func() { s.now = s.now.AddDate(0, 0, 20) }
	actions := []func(){s.publish, s.change, s.grant, s.hold, s.publish, s.change, s.publish, s.hold, watch, wait}
	for range rapid.IntRange(3, 25).Draw(s.t, "actions") {
		rapid.SampledFrom(actions).Draw(s.t, "action")()
	}
	for i := range s.logs {
		s.results = append(s.results, leader.fsm.ApplyBatch(s.logs[i : i+1])[0])
		for j, check := range s.checks[i] {
			check(s.results[i].([]BatchResult)[j])
		}
	}
}

// scanned is what scans between the positions of a meter's revisions find for one customer.
type scanned struct{ count, sum int }

// scan adds up the events after one position, and up to another.
func (s *changeScenario) scan(r *replica, m *oncelog.MeterStatus, after, through uint64) map[string]scanned {
	sums := make(map[string]scanned)
	for i, revision := range s.revisions {
		q := oncelog.Query{Allowed: revision.Topics, Where: revision.Where, After: after, Before: through + 1}
		if m.Revisions != nil {
			q.After = max(after, m.Revisions[i].After)
		}
		if i+1 < len(m.Revisions) {
			q.Before = min(through, m.Revisions[i+1].After) + 1
		}
		for _, c := range s.charges(r, q) {
			amount, _ := c.amount(revision.Aliases)
			sums[c.Customer] = scanned{sums[c.Customer].count + 1, sums[c.Customer].sum + amount}
		}
	}
	return sums
}

func (s *changeScenario) records(r *replica, q oncelog.Query) (all []oncelog.Record) {
	for record, err := range r.store.Events(s.t.Context(), q) {
		require.NoError(s.t, err)
		record.Payload = slices.Clone(record.Payload)
		all = append(all, record)
	}
	return all
}

func (s *changeScenario) charges(r *replica, q oncelog.Query) map[uint64]charge {
	all := make(map[uint64]charge)
	for _, record := range s.records(r, q) {
		var c charge
		require.NoError(s.t, json.Unmarshal(record.Payload, &c))
		all[record.ID] = c
	}
	return all
}

func (s *changeScenario) number(amount any) (n int) {
	_, err := fmt.Sscan(fmt.Sprint(amount), &n)
	require.NoError(s.t, err)
	return n
}

// requireReads checks all that users can read from a replica.
func (s *changeScenario) requireReads(r *replica) {
	for _, m := range r.store.Meters() {
		status := m.Status()
		require.Equal(s.t, s.protected, status.Protected)
		require.Equal(s.t, len(s.revisions), max(1, len(status.Revisions)))
		for id, c := range s.charges(r, oncelog.Query{Topics: chargedTopics}) {
			got := status.RevisionAt(id)
			got.After = 0
			require.Equal(s.t, s.revisions[c.Revision], got, "the revision at position %d", id)
		}
		s.requireRows(r, &m)
		if m.IsBalance() {
			s.requireStatements(r, &m)
		}
	}
}

func (s *changeScenario) requireRows(r *replica, m *meter.State) {
	selection, err := m.Plan.Select(&oncelog.MeterQuery{})
	require.NoError(s.t, err)
	rows := make(map[string]scanned)
	_, last, err := r.store.ReadRows(s.t.Context(), m.Meter, &selection, func(_ int64, group eval.Group, row meter.Row) error {
		if row.Count > 0 {
			rows[string(group[:len(group)-1])] = scanned{int(row.Count), s.number(row.Total)}
		}
		return nil
	})
	require.NoError(s.t, err)
	require.Equal(s.t, s.scan(r, new(m.Status()), 0, last), rows, "the rows of %s", m.Name)
	if !m.IsBalance() {
		return
	}
	held := 0
	for _, amount := range s.held {
		held += amount
	}
	for _, customer := range []string{"acme", "bolt"} {
		selection, err = m.Plan.Select(&oncelog.MeterQuery{Where: []string{"customer=" + customer}, Held: true, Empty: true, At: s.now})
		require.NoError(s.t, err)
		_, _, err = r.store.ReadRowsAndHolds(s.t.Context(), m.Meter, &selection, func(_ int64, group eval.Group, row meter.Row) error {
			s.requireHistory(r, m, group, row.Account)
			return nil
		}, func(_ int64, _ eval.Group, amount eval.Amount) error {
			held -= s.number(amount)
			return nil
		})
		require.NoError(s.t, err)
	}
	require.Zero(s.t, held, "what the open holds reserve, minus what is held")
}

// requireHistory checks that a history ends at the balance, and that counting back finds the same lines.
func (s *changeScenario) requireHistory(r *replica, m *meter.State, group eval.Group, account *meter.Account) {
	all, replay := s.records(r, oncelog.Query{Allowed: m.AllTopics()}), m.NewReplay(group)
	var forward, backward []string
	for _, record := range all {
		if !replay.Add(&record) {
			continue
		}
		line := replay.Line()
		forward = append(forward, fmt.Sprint(line.ID, "=", line.Amount))
		if line.Kind == oncelog.GrantLine {
			require.Equal(s.t, "20", line.Amount)
		}
		require.False(s.t, s.prepaid[line.ID] && s.number(line.PaidByCredit) > 0 && s.number(line.Credit) < 0, "%+v overspends", line)
	}
	describe := func(a *meter.Account) string { return fmt.Sprintln(a.Events, a.Credit, a.Room(eval.Amount{}, s.now)) }
	require.Equal(s.t, describe(account), describe(&replay.Account), "the events, credit and balance at the end of a history")

	rewind := m.NewRewind(group, account, 0)
	for _, record := range slices.Backward(all) {
		if line, ok := rewind.Undo(&record); ok {
			backward = slices.Insert(backward, 0, fmt.Sprint(line.ID, "=", line.Amount))
		}
	}
	require.Equal(s.t, forward, backward, "a partial history")
}

// requireStatements checks that each month continues the one before, and has the usage between its positions.
func (s *changeScenario) requireStatements(r *replica, m *meter.State) {
	selection, err := m.Plan.Select(&oncelog.MeterQuery{})
	require.NoError(s.t, err)
	closing := make(map[string]int)
	for month := meter.MonthOf(changesBegin, time.UTC); month <= meter.MonthOf(s.now, time.UTC); month++ {
		usage := s.scan(r, new(m.Status()), m.Progress.LastBefore(month), m.Progress.LastBefore(month+1))
		_, err := r.store.ReadMonth(s.t.Context(), m.Meter, &selection, month, s.now, func(group eval.Group, f *meter.Figures) error {
			customer := string(group[:len(group)-1])
			require.Equal(s.t, usage[customer].sum, s.number(f.Used.Minus(f.Refunded)), "the usage of %s in %s", customer, month)
			require.Equal(s.t, closing[customer], s.number(f.Opening.Credit))
			closing[customer] = s.number(f.Closing.Credit)
			delete(usage, customer)
			return nil
		})
		require.NoError(s.t, err)
		for customer, unlisted := range usage {
			require.Zero(s.t, unlisted.sum, "the statement of %s lacks %s", month, customer)
		}
	}
}

var changesBegin = time.Date(2026, 3, 20, 0, 0, 0, 0, time.UTC)

// The leader applies one entry at a time. The follower divides the log differently, and restarts, crashes and receives
// snapshots. Halfway through, the log is restored.
func TestChangedMetersAgreeWithTheScansBetweenTheirRevisions(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := &changeScenario{t: t, h: history{index: firstIndex - 1}, now: changesBegin, held: map[oncelog.Key]int{}, prepaid: map[uint64]bool{}}
		s.hashes = knownHashes{}
		leader, follower := newReplica(t), newReplica(t)
		defer func() { leader.close(); follower.close() }()
		run := func() {
			s.draw(leader)
			s.requireReads(leader)
			follower = s.feed(t, follower)
			_, digest := leader.fsm.State()
			_, same := follower.fsm.State()
			require.Equal(t, digest, same, "the digests")
			s.requireReads(follower)
		}
		run()

		leader = leader.move()
		_, err := Refound(leader.store, uuid.UUID{7}, raft.Server{ID: raft.ServerID(nodeA.String()), Address: "127.0.0.1:7000"})
		require.NoError(t, err)
		s.h.index++
		leader.close()
		leader.open()
		leader.send(follower)
		run()
	})
}

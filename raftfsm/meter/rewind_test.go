package meter

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// past has the events of one group, and their complete history.
type past struct {
	state   State
	replay  *Replay
	records []oncelog.Record
	// lines has a zero line for each skipped grant, and credits the credit after each position.
	lines   []oncelog.HistoryLine
	credits []string
}

func newPast(t *testing.T, story []booking) *past {
	t.Helper()
	definition, err := DefineWithStatements(&oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Sum: "usd", Grants: "grant"})
	require.NoError(t, err)
	m, err := Decode(1, definition)
	require.NoError(t, err)
	p := &past{state: State{Meter: m}, replay: m.NewReplay(nil), credits: []string{"0"}}
	for i, b := range story {
		record := b.record(uint64(i + 1))
		var line oncelog.HistoryLine
		if isCounted := p.replay.Add(&record); isCounted {
			line = p.replay.Line()
		} else {
			p.state.SkipGrant(record.ID)
		}
		p.records = append(p.records, record)
		p.lines = append(p.lines, line)
		p.credits = append(p.credits, p.replay.Account.Credit.String())
	}
	return p
}

func (b booking) record(id uint64) oncelog.Record {
	e := oncelog.Event{Topic: "grant", Timestamp: day(b.at)}
	switch g := b.grant; {
	case g == nil:
		e.Topic = "usage"
		e.Payload = fmt.Appendf(nil, `{"usd":%d}`, b.amount)
	case g.IsCredit():
		e.Payload = fmt.Appendf(nil, `{"usd":%s,"expires":"never"}`, g.Amount)
	default:
		e.Payload = fmt.Appendf(nil, `{"usd":%s,"starts":%q,"expires":%q}`,
			g.Amount, g.Starts.Format(time.RFC3339), g.Expires.Format(time.RFC3339))
	}
	return oncelog.Record{ID: id, Event: e, ProcessedAt: day(b.today)}
}

// rewind returns the lines without the event at a position, the newest first, and the credit brought forward.
func (p *past) rewind(gap uint64) (lines []oncelog.HistoryLine, broughtForward string) {
	r := p.state.NewRewind(nil, &p.replay.Account, gap)
	for _, record := range slices.Backward(p.records) {
		if record.ID == gap || record.ID < p.replay.Account.First {
			continue
		}
		if line, ok := r.Undo(&record); ok {
			lines = append(lines, line)
		}
	}
	return lines, r.BroughtForward()
}

// requireExact checks a rewind, and returns how many of its lines have a balance.
func (p *past) requireExact(t *testing.T, gap uint64, seed uint64) (shown int) {
	lines, broughtForward := p.rewind(gap)
	if broughtForward != "" {
		require.Equal(t, p.credits[gap], broughtForward, "seed %d, gap %d", seed, gap)
	}
	missing := p.replay.Account.Events
	if p.lines[gap-1].ID != 0 {
		missing--
	}
	for _, got := range lines {
		want := p.lines[got.ID-1]
		if want.ID == 0 {
			require.True(t, got.Uncertain, "seed %d: the grant %d was skipped", seed, got.ID)
			continue
		}
		missing--
		want.Uncertain = got.Uncertain
		for figure, exact := range map[*string]*string{
			&got.PaidByCredit: &want.PaidByCredit, &got.PaidByAllowances: &want.PaidByAllowances,
			&got.Credit: &want.Credit, &got.Balance: &want.Balance,
		} {
			if *figure == "" {
				*exact = ""
			}
		}
		if want != got { // require.Equal would take most of the test's time
			require.Equal(t, want, got, "seed %d, gap %d", seed, gap)
		}
		if got.Balance != "" {
			shown++
		}
	}
	require.Zero(t, missing, "seed %d, gap %d: each counted event has a line", seed, gap)
	return shown
}

// drawCrowdedStory uses few days and small amounts, so that allowances often overlap, and are used up exactly.
func drawCrowdedStory(random *rand.Rand, firstDay int) (story []booking) {
	for range 4 + random.IntN(12) {
		b := booking{amount: random.IntN(6)}
		switch starts := firstDay + random.IntN(3); random.IntN(10) {
		case 0:
			b.amount = -b.amount
		case 1:
			b = allowing(b.amount, none, none)
		case 2, 3, 4:
			b = allowing(random.IntN(14)-4, starts, starts+1+random.IntN(2))
		}
		b.at = firstDay + random.IntN(5)
		b.today = firstDay + random.IntN(5)
		story = append(story, b)
	}
	return story
}

func TestARewindOnlyShowsExactFigures(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	shown, possible := 0, 0
	for seed := range uint64(testenv.Cases(1500)) {
		p := newPast(t, drawCrowdedStory(rand.New(rand.NewPCG(seed, 111)), 0))
		for gap := 1; gap <= len(p.records); gap += 2 {
			shown += p.requireExact(t, uint64(gap), seed)
			possible += len(p.records) - gap
		}
	}
	require.Greater(t, shown, possible/2)
}

func TestARewindOfAGroupThatHasDroppedAllowances(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	shown := 0
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 111))
		var story []booking
		for n := range oncelog.MaxAllowances - 2 {
			story = append(story, allowing(9, 3+n, 4+n))
		}
		story = append(story, drawCrowdedStory(random, 0)...)
		story = append(story, drawCrowdedStory(random, 2)...)
		story = append(story, drawCrowdedStory(random, 4)...)
		shown += newPast(t, story).requireExact(t, oncelog.MaxAllowances/2, seed)
	}
	require.Greater(t, shown, 60)
}

// The dropped allowance has paid, although it expired after the group's first remaining allowance.
func TestARewindAfterALateGrantToAFullGroup(t *testing.T) {
	t.Parallel()
	var story []booking
	for n := range oncelog.MaxAllowances {
		story = append(story, allowing(9, 5+n, 6+n))
	}
	late := allowing(9, 0, 1)
	late.today = 10
	story = append(story, booking{amount: 3, at: 5}, late, booking{amount: 2, at: 10})
	require.Equal(t, 1, newPast(t, story).requireExact(t, oncelog.MaxAllowances, 0))
}

func TestWhatARewindKnows(t *testing.T) {
	t.Parallel()
	credit := func(amount int) booking { return allowing(amount, none, none) }
	using := func(amount, at int) booking { return booking{amount: amount, at: at} }
	// The second event of each story is missing. Each line is "paid by credit/credit/balance".
	for name, c := range map[string]struct {
		story []booking
		want  string
	}{
		"only credit": {
			[]booking{using(1, 0), credit(50), using(60, 0), using(-4, 0), credit(10)},
			"1// 60/-11/0 -4/-7/0 0/3/3 from 49",
		},
		"an old trial": {
			[]booking{allowing(5, 0, 7), using(9, 1), using(2, 7), using(-1, 7)},
			"0// 2/-6/0 -1/-5/0 from -4",
		},
		"within a subscription": {
			[]booking{allowing(20, 0, 30), using(5, 1), using(5, 2), allowing(5, 0, 30), using(15, 3)},
			"0// 0/0/10 0/0/15 0/0/0 from 0",
		},
		"beyond a subscription": {
			[]booking{allowing(20, 0, 30), using(5, 1), using(5, 2), using(15, 3), credit(8)},
			"0// // /-5/0 0/3/3 from ",
		},
		"two skipped grants": {
			[]booking{allowing(20, 0, 30), using(5, 1), allowing(-30, 0, 30), allowing(-1, 0, 9), allowing(-40, 0, 30), using(1, 2)},
			"0// 0//? 0/0/14 from 0",
		},
	} {
		lines, broughtForward := newPast(t, c.story).rewind(2)
		got := ""
		for _, l := range slices.Backward(lines) {
			got += l.PaidByCredit + "/" + l.Credit + "/" + l.Balance + map[bool]string{true: "?"}[l.Uncertain] + " "
		}
		require.Equal(t, c.want, got+"from "+broughtForward, name)
	}
}

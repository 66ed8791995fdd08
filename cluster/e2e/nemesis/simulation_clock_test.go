package nemesis

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node"
)

var (
	calendarStart = time.Date(2032, 2, 20, 0, 0, 0, 0, time.UTC)
	// landmarks has the dates that a long run must pass. They are those of the ledger's zone.
	landmarks = map[string]time.Time{
		"the test clock passes a leap day":      time.Date(2032, 2, 29, 23, 0, 0, 0, time.UTC),
		"the test clock enters daylight saving": time.Date(2032, 3, 28, 1, 0, 0, 0, time.UTC),
		"the test clock leaves daylight saving": time.Date(2032, 10, 31, 1, 0, 0, 0, time.UTC),
	}
	ledgerMeter = oncelog.Meter{Name: "ledger", Topics: []string{"entry"}, Sum: "usd", Grants: "deposit", Zone: "Europe/Berlin"}
)

// calendar advances a test clock between and during the faults. After each advance, the last month must be closed.
// At the end, each such statement must agree with the log.
type calendar struct {
	*asker
	clock *node.TestClock
	zone  *time.Location
	// closed has each closed statement that was read.
	closed []oncelog.Statement
	// interrupted counts the advances that had to be repeated.
	interrupted int
}

// startCalendar gives the clients and the history a test clock. Call it before the nodes start.
func (s *simulation) startCalendar() {
	clock, err := node.NewTestClock(calendarStart)
	require.NoError(s.t, err)
	zone, err := time.LoadLocation(ledgerMeter.Zone)
	require.NoError(s.t, err)
	s.calendar = &calendar{asker: s.newClient(), clock: clock, zone: zone}
	s.traffic.useTestClock(clock)
}

func (c *calendar) configure(config *node.Config) {
	config.TestClock = c.clock
	config.Clock = nil
	config.Temporary = os.Mkdir(config.DataDir, 0o700) == nil
}

func (c *calendar) run(ctx context.Context, note func(string, ...any)) {
	for number := 0; sleep.For(ctx, rig.Between(c.random, 0, 3*time.Second)); number++ {
		e := rig.Event(ledgerMeter.Topics[0], strconv.Itoa(number))
		e.Timestamp, e.Payload = c.clock.Now(), []byte(`{"usd":1}`)
		c.publishOwn(ctx, e)
		target := c.nextTarget()
		note("advance to %s", target.Format(time.DateTime))
		for !c.advance(ctx, target) {
			if ctx.Err() != nil {
				return
			}
			c.interrupted++
		}
		c.readLastMonth(ctx)
	}
}

// nextTarget is often just around the end of a month.
func (c *calendar) nextTarget() time.Time {
	now := c.clock.Now().In(c.zone)
	if c.random.IntN(3) == 0 {
		end := time.Date(now.Year(), now.Month()+1, 1, 0, 0, 0, 0, c.zone)
		return end.Add(rig.Between(c.random, -3*time.Second, time.Second))
	}
	return now.Add(rig.Between(c.random, 0, oneOf(c.random, 2*time.Second, time.Minute, 72*time.Hour)))
}

func (c *calendar) advance(ctx context.Context, target time.Time) bool {
	ctx, cancel := context.WithTimeout(ctx, oneOf(c.random, 50*time.Millisecond, time.Minute))
	defer cancel()
	return c.clock.AdvanceTo(ctx, target) == nil
}

func (c *calendar) readLastMonth(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	n := c.node()
	statement, err := n.Client().MeterStatement(ctx, ledgerMeter.Name, oncelog.StatementQuery{Month: "last-month"}, oncelog.Linearizable)
	if err != nil {
		return // other clients check the errors of reads
	}
	if !statement.Closed {
		c.fault(fmt.Errorf("%s: %s is still open at %s", n, statement.Month, c.clock.Now()))
	}
	c.closed = append(c.closed, statement)
}

func (s *simulation) createLedger() {
	require.NoError(s.t, s.cluster.Await(s.t.Context(), "a ledger", func(ctx context.Context) error {
		_, err := s.anyNode().Client().CreateMeter(ctx, ledgerMeter)
		return err
	}))
}

// requireClosedMonths requires that no month has gained or lost an event after its statement.
func (s *simulation) requireClosedMonths() {
	used := make(counts)
	for r, err := range s.anyNode().Client().Events(s.t.Context(), oncelog.Query{Topics: ledgerMeter.Topics}, oncelog.Linearizable) {
		require.NoError(s.t, err)
		used[r.ProcessedAt.In(s.calendar.zone).Format("2006-01")]++
	}
	for _, statement := range s.calendar.closed {
		require.Equal(s.t, strconv.Itoa(used[statement.Month]), statement.Totals.Used, "the usage of %s", statement.Month)
	}
}

// states counts the rare states that the calendar has reached.
func (c *calendar) states() counts {
	reached := counts{"an advance is interrupted": c.interrupted, "a closed month is read": len(c.closed)}
	for name, date := range landmarks {
		reached[name] = 0
		if c.clock.Now().After(date) {
			reached[name] = 1
		}
	}
	return reached
}

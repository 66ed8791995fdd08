package consume

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// newConsole returns a console without a terminal, and its standard output.
func newConsole() (*console.Console, *clitest.Buffer) {
	out := new(clitest.Buffer)
	return &console.Console{Out: out, Err: new(clitest.Buffer)}, out
}

// The list of consumers shows how many events keep failing, and the details of a consumer describe
// them.
func TestEventsThatKeepFailing(t *testing.T) {
	t.Parallel()
	mailer := oncelog.Consumer{
		Name: "mailer", Lag: 1200, Dead: 3, Failing: 1100, ConsumerSettings: oncelog.ConsumerSettings{MaxAttempts: oncelog.NoLimit},
		Failures: []oncelog.FailingEvent{
			{ID: 54107, Attempts: 7, Reason: "no such\taddress\n1  9  now  \x1b[33mforged", Left: 31600 * time.Millisecond},
			{ID: 54113, Attempts: 12, Reason: "timeout"},
		},
	}
	c, out := newConsole()
	require.NoError(t, showConsumers(c, cli.OutputTable, []oncelog.Consumer{mailer}))
	require.Equal(t, "name    to do  oldest  last done  dead  failing  topics\nmailer  1,200  -       -          3     1,100    *\n", out.String())

	c, out = newConsole()
	require.NoError(t, showConsumer(c, cli.OutputTable, &mailer))
	text := out.String()
	require.Regexp(t, `attempts +until the event is done\n`, text)
	require.Regexp(t, `failing +1,100\n`, text)
	_, failures, _ := strings.Cut(text, "No worker has asked for events in the last minute.\n")
	require.Equal(t, `
1,100 events keep failing. These are the first 2:

   id  attempts  next attempt  holds up  reason
54107         7  in 32s               0  no such address 1  9  now  \u001b[33mforged
54113        12  now                  0  timeout

To skip one, run "oncelog consumers dead remove mailer ID".
`, failures)
}

// A worker that waits for new events, or for the next attempt, has no events, but it is running.
func TestWaitingWorkersAreShown(t *testing.T) {
	t.Parallel()
	c, out := newConsole()
	require.NoError(t, showConsumer(c, cli.OutputTable, &oncelog.Consumer{Name: "mailer", Asked: time.Now().Add(-3500 * time.Millisecond)}))
	require.Contains(t, out.String(), "\nNo worker is processing events. A worker last asked for events 3s ago.\n")
}

func TestAWorkerWithSeveralClaimsHasOneRow(t *testing.T) {
	t.Parallel()
	c, out := newConsole()
	printClaims(c, &oncelog.Consumer{Claims: []oncelog.ConsumerClaim{
		{Claim: 7, Member: "host", Lanes: []int{0}, Through: 90, Left: 12 * time.Second},
		{Claim: 8, Member: "host+2", Lanes: []int{1}, Through: 70, Left: 20 * time.Second},
		{Claim: 9, Member: wire.MemberOf("host", 2), Lanes: []int{2, 3}, Through: 80, Left: 30 * time.Second},
	}})
	require.Regexp(t, `worker\n *9 +3 +90 +12s +host\n *8 +1 +70 +20s +host\+2\n$`, out.String())
}

// The tables of consumers and of failures fit a terminal of 80 columns.
func TestConsumersFitTheTerminal(t *testing.T) {
	t.Parallel()
	long := oncelog.Consumer{
		Name: strings.Repeat("n", 20), Lag: oncelog.MaxLag, Dead: oncelog.MaxDeadLetters, Failing: 10_000, Oldest: time.Now().Add(-99 * time.Hour),
		ConsumerSettings: oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{strings.Repeat("t", 200)}},
		Failures:         []oncelog.FailingEvent{{ID: 1e15, Attempts: 1000, Reason: strings.Repeat("r", 200), Left: time.Hour}},
	}
	c, out := newConsole()
	c.Width = 80
	require.NoError(t, showConsumers(c, cli.OutputTable, []oncelog.Consumer{long}))
	require.NoError(t, showConsumer(c, cli.OutputTable, &long))
	require.Contains(t, out.String(), "10,000  10,000   ttt")
	for line := range strings.Lines(out.String()) {
		require.LessOrEqual(t, len([]rune(strings.TrimSpace(line))), 80, line)
	}
}

func TestAConsumerThatRetentionHasOvertakenShowsHowToContinue(t *testing.T) {
	t.Parallel()
	c, out := newConsole()
	require.NoError(t, showConsumer(c, cli.OutputTable, &oncelog.Consumer{Name: "mailer", Blocked: "retention"}))
	require.Regexp(t, `mailer is blocked(?s:.*)oncelog consumers seek mailer 0\n`, out.String())
}

// With rare conditions, a node's count can end before the first waiting event.
func TestAnUnfinishedCountIsAReasonToAsk(t *testing.T) {
	t.Parallel()
	s := &oncelog.Consumer{Name: "alerts", LagIsPartial: true}
	require.True(t, hasWork(s))
	require.Equal(t, "This drops the uncounted events that alerts still has to do.", removalWarning(s))
}

func TestPostponedEventsAreShownAndProtected(t *testing.T) {
	t.Parallel()
	s := oncelog.Consumer{Name: "reminders", Postponed: 10_000_000, NextDue: time.Date(2030, 2, 1, 9, 0, 0, 0, time.UTC)}
	c, out := newConsole()
	c.Width = 80
	require.NoError(t, showConsumers(c, cli.OutputTable, []oncelog.Consumer{s}))
	require.Equal(t, `name       to do  oldest  last done  dead  failing  postponed   topics
reminders  0      -       -          0     0        10,000,000  *
The next event of reminders is due at 2030-02-01T09:00:00Z.
`, out.String())
	require.NoError(t, showConsumer(c, cli.OutputTable, &s))
	require.Regexp(t, `\npostponed +10,000,000\nnext due +2030`, out.String())

	require.False(t, hasWork(&s), "a seek leaves them alone")
	require.Equal(t, "This drops the 10,000,000 postponed events of reminders.", removalWarning(&s))
	s.Postponed, s.Failing = 0, 1
	require.Equal(t, "This drops the 1 failing event of reminders.", removalWarning(&s))
	s.Failing = 0
	require.Empty(t, removalWarning(&s))
}

func TestLettersThatAreGoneAreExplained(t *testing.T) {
	t.Parallel()
	c, out := newConsole()
	printGone(c, "mailer", 0)
	require.Empty(t, out.String())
	printGone(c, "mailer", 3)
	require.Regexp(t, `^3 dead letters can't be retried(?s:.*)\n  oncelog consumers dead mailer\n$`, out.String())
}

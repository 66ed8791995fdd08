package cli

import (
	"bufio"
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

func TestMain(m *testing.M) { clitest.Main(m) }

// On a narrow terminal, texts are shortened, but numbers never are.
func TestTotalsFitTheTerminal(t *testing.T) {
	t.Parallel()
	a := oncelog.Aggregation{Window: "month", By: []string{"path"}, Functions: []oncelog.Function{oncelog.Sum.Of("n")}}
	month := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	rows := []oncelog.Row{
		{Window: month, By: []oncelog.Value{{Text: "/" + strings.Repeat("長", 20)}}, Count: 1000, Values: []oncelog.Value{{Text: "-123456.7891"}}},
		{Window: month, By: []oncelog.Value{{Text: "a\n\x1b[2J"}}, Count: 1, Values: []oncelog.Value{{Text: "100"}}},
		{Window: month, By: []oncelog.Value{{Text: "null"}}, Count: 1, Values: []oncelog.Value{{Text: "0"}}},
		{Window: month, By: []oncelog.Value{{Null: true}}, Count: 1, Values: []oncelog.Value{{Text: "0"}}},
	}
	shown := func(width int, rows []oncelog.Row) string {
		var text strings.Builder
		out := bufio.NewWriter(&text)
		newTotalsTable(&a, rows).Write(out, width)
		require.NoError(t, out.Flush())
		return text.String()
	}
	require.Equal(t, `month    path                    count         sum(n)
2026-12  /長長長長長長長長長長…  1,000  -123,456.7891
2026-12  a \u001b[2J                 1            100
2026-12  "null"                      1              0
2026-12  null                        1              0
`, shown(53, rows))
	require.Equal(t, "month   2026-12\npath    "+rows[0].By[0].Text+"\ncount   1,000\nsum(n)  -123,456.7891\n", shown(50, rows[:1]))
}

func TestEraseShowsTheProgressOfThePurge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		log := clitest.ClientOfHandler(t, func(w http.ResponseWriter, _ *http.Request) {
			seconds := int(time.Since(begun).Seconds())
			if seconds > 100 {
				_, _ = fmt.Fprint(w, `{"pending":[]}`)
				return
			}
			_, _ = fmt.Fprintf(w, `{"pending":["n1","n2"],"purging":{"n1":%d}}`, 1000*min(seconds, 60))
		})
		var said strings.Builder
		require.NoError(t, AwaitPurge(t.Context(), &console.Console{Err: &said}, log, []string{"n1", "n2"}))
		require.Regexp(t, `(?s)n1 at position 5,000, n2\n.*n1 at position 60,000, n2\nstill waiting`, said.String())
		require.Equal(t, 1, strings.Count(said.String(), "still waiting"))
	})
}

func TestEraseExplainsTheWaitForASilentStandBy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		log := clitest.ClientOfHandler(t, func(w http.ResponseWriter, _ *http.Request) {
			if time.Since(begun) > 5*time.Second {
				_, _ = fmt.Fprint(w, `{"pending":[]}`)
				return
			}
			_, _ = fmt.Fprint(w, `{"pending":["n4"],"absent":["n4"]}`)
		})
		var said strings.Builder
		require.NoError(t, AwaitPurge(t.Context(), &console.Console{Err: &said}, log, []string{"n4"}))
		require.Equal(t, 1, strings.Count(said.String(), "n4 has no vote, and doesn't respond."))
	})
}

// A time can be given as a duration before or after now.
func TestTimesOfFlags(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"1h": -time.Hour, "1h ago": -time.Hour, "-1h": -time.Hour, "7d": -7 * 24 * time.Hour, "1.5s": -1500 * time.Millisecond} {
		at, err := ParseTime("since", text, false)
		require.NoError(t, err)
		require.WithinDuration(t, time.Now().Add(want), at, time.Minute, text)
	}
	at, err := ParseTime("since", "2026-01-01", false)
	require.NoError(t, err)
	require.Equal(t, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), at)
	at, err = ParseTime("expires", "30d", true)
	require.NoError(t, err)
	require.WithinDuration(t, time.Now().Add(30*24*time.Hour), at, time.Minute)
	_, err = ParseTime("expires", "1h ago", true)
	require.ErrorContains(t, err, `--expires "1h ago": is not a timestamp like 2025-12-19T06:36:16.388Z; for a time in the future, write 12h or 30d`)
}

func TestGOGCTakesPrecedence(t *testing.T) {
	percent := debug.SetGCPercent(100)
	t.Cleanup(func() { debug.SetGCPercent(percent) })

	t.Setenv("GOGC", "50")
	SetGCPercent(LoadGCPercent)
	require.Equal(t, 100, debug.SetGCPercent(100))

	t.Setenv("GOGC", "")
	SetGCPercent(LoadGCPercent)
	require.Equal(t, LoadGCPercent, debug.SetGCPercent(100))
}

func TestShortenKeepsSixtyCharacters(t *testing.T) {
	t.Parallel()
	for _, character := range []string{"a", "é", "漢"} {
		full := strings.Repeat(character, 60)
		require.Equal(t, full, Shorten([]byte(full)))
		require.Equal(t, strings.Repeat(character, 59)+"…", Shorten([]byte(full+character)))
	}
}

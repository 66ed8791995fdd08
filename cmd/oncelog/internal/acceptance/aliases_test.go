package acceptance

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/measure"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/loadgen"
)

// startNode starts a node, and returns its URL and a client.
func startNode(t *testing.T) (string, *client.Client) {
	t.Helper()
	url := startCommand(t, serveArgs(t.TempDir())...).err.Find(t, `n1 serves (http://[0-9.:]+);`)
	log, err := client.New([]string{url})
	require.NoError(t, err)
	t.Cleanup(log.Close)
	_, err = log.Stats(t.Context(), oncelog.Linearizable) // waits until the node leads
	require.NoError(t, err)
	return url, log
}

func TestAliasesFromOtherPrograms(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	target := "--targets=" + url
	typed := func(line string) string { return good(t, "", append(strings.Fields(line), target)...) }
	good(t, someEvents, "publish", target)
	_, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{After: oncelog.Newest})
	require.NoError(t, err)
	require.Contains(t, typed("retention set a --max-bytes 1.5GB"), "1,500,000,000")
	require.Contains(t, typed("retention set b --max-bytes 10gb"), "10,000,000,000")
	for habit, same := range map[string]string{
		"topics list": "topics", "topic ls --json": "topics --output json", "consumers list": "consumers",
		"retention list": "retention", "events --json": "events --output json", "events --json=false": "events",
	} {
		require.Equal(t, typed(same), typed(habit), habit)
	}
	require.Equal(t, "mailer is removed\n", typed("consumers delete mailer"))
	require.Equal(t, "the rule of a is removed\n", typed("retention rm a"))

	tail := startCommand(t, "tail", "b", target)
	tail.out.Find(t, `^2  \S+  b/1  {"n":2}\n$`)

	for line, shows := range map[string]string{
		"events nginx":                   "write --topic nginx",
		"consumers dead delete mailer 7": "run: oncelog consumers dead remove mailer 7",
		"consumers dead list mailer":     "run: oncelog consumers dead mailer",
		"retention set --max-bytes 10G":  "must be 10GB or 10GiB",
		"consumers seek mailer 40.000":   "must be the id of an event",
	} {
		f := do(t, "", append(strings.Fields(line), target)...)
		require.Equal(t, cli.ExitUsage, f.status, line)
		require.Contains(t, f.err, shows)
	}

	res, err := http.Get(url + "/healthz")
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusOK, res.StatusCode)
}

func TestSeekToATime(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	target := "--targets=" + url
	now := time.Now()
	for i, e := range []struct {
		topic string
		age   time.Duration
	}{{"order", 5 * time.Hour}, {"other", time.Minute}, {"order", 3 * time.Hour}, {"order", time.Hour}, {"order", 4 * time.Hour}} {
		good(t, "", "publish", target, "--topic", e.topic, "--event-id", fmt.Sprint(i), "--timestamp", cli.TimeText(now.Add(-e.age)), "{}")
	}
	_, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{Topics: []string{"order"}})
	require.NoError(t, err)
	for at, want := range map[string]string{
		"2h":                                  "after event 3, and has 2 to do", // event 5 is older, but comes later
		cli.TimeText(now.Add(-3 * time.Hour)): "after event 2, and has 3 to do",
		"2000-01-01":                          "after event 0, and has 4 to do",
		"2200-01-01":                          "after event 5, and has 0 to do",
	} {
		require.Contains(t, good(t, "", "consumers", "seek", "mailer", at, "--yes", target), want, at)
	}
}

func TestEveryTopicCanBeTyped(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	target := "--targets=" + url
	names := []string{"a,b", `say "hi"`, `"quoted"`, " padded ", "c", "d"}
	for _, name := range names {
		good(t, "", "publish", target, "--topic", name, "{}")
	}
	for i, name := range names {
		for _, flag := range []string{"--topic", "--topics"} {
			require.Regexp(t, fmt.Sprintf(`^{"id":%d,.*\n$`, i+1), good(t, "", "events", target, "--json", flag, flagtype.Join(name)), name)
		}
	}
	require.Regexp(t, `^{"id":2,.*\n$`, good(t, "", "events", target, "--json", "--topic", `say "hi"`))
	require.Equal(t, 2, strings.Count(good(t, "", "events", target, "--json", "--topic", "c,d"), "\n"), "two topics")
	require.Equal(t, `oncelog: topic "a": there is no such topic; did you mean "a,b"?`+"\n", do(t, "", "get", target, "a", "1").err)
}

func TestOneEventIsSingular(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	url, _ := startNode(t)
	target, file := "--targets="+url, t.TempDir()+"/one.backup"
	var said strings.Builder
	for _, args := range [][]string{
		{"load", target, "--events", "1", "--verify", "--checks"},
		{"backup", "save", file, target},
		{"backup", "restore", file, "--data-dir", t.TempDir() + "/new"},
		{"status", target},
	} {
		f := do(t, "", args...)
		require.Zero(t, f.status, f.err)
		said.WriteString(f.out + f.err)
	}
	measure.ShowLoad(&console.Console{Out: &said}, &loadgen.Report{EventsPerSecond: 1.5}) // the load above, on a busy machine
	worker := startCommand(t, "consume", "mailer", target)
	said.WriteString(worker.err.Find(t, `mailer has 1 event to do.*`))
	require.NotRegexp(t, `(^|[^\d,.])1 (events|nodes|requests|duplicates|tokens)\b`, said.String())
}

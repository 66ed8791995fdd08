package acceptance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
)

// A command fails for one event. The event becomes a dead letter, and a person handles it.
func TestConsumeAndConsumers(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	require.Contains(t, good(t, "", "consumers", target), "There are no consumers.")
	good(t, someEvents, "publish", target)

	const script = `echo "did $ONCELOG_ID"; test $ONCELOG_ID != 1 || { echo no such address >&2; exit 1; }`
	mailer := startCommand(t, "consume", "mailer", target, "--topic", "a", "--attempts", "1", "--", "sh", "-c", script)
	mailer.err.Find(t, `mailer has 2 events to do, from event 1 on; press Ctrl-C to stop\n`)
	mailer.err.Find(t, `no such address\nevent 1 failed, attempt 1 of 1: no such address; it is a dead letter now\n`)
	mailer.out.Find(t, `did 3\n`)
	require.Equal(t, cli.ExitGood, mailer.end())
	require.Equal(t, "did 1\ndid 3\n", mailer.out.String())

	require.Regexp(t, `(?s)key +event_id\n.*attempts +1\n.*to do +0\n.*last done +\w+ ago\n.*No worker is processing events`, good(t, "", "consumers", "show", "mailer", target))
	// The list may be slightly old, but not older than what was just shown.
	require.Regexp(t, `^name +to do +oldest +last done +dead +failing +topics\nmailer +0 +- +\w+ ago +1 +0 +a\n$`, good(t, "", "consumers", target))
	require.Contains(t, good(t, "", "consumers", "show", "mailer", target, "--output", "json"), `"claims":[]`)
	require.Regexp(t, `\n 1  a +1  20[0-9TZ:-]+  no such address\n$`, good(t, "", "consumers", "dead", "mailer", target))
	require.Contains(t, good(t, "", "consumers", "dead", "mailer", target, "--output", "json"), `"reason":"no such address"`)
	require.Equal(t, "1 is removed\n", good(t, "", "consumers", "dead", "remove", "mailer", "1", target))
	require.NotContains(t, good(t, "", "consumers", "dead", "mailer", target), "no such address")

	require.Equal(t, "mailer continues after event 2, and has 1 to do\n", good(t, "", "consumers", "seek", "mailer", "2", target))
	shown := startCommand(t, "consume", "mailer", target, "--output", "json")
	shown.out.Find(t, `^{"id":3,.*}\n`)
	require.Equal(t, cli.ExitGood, shown.end())
	require.Equal(t, "mailer continues after event 3, and has 0 to do\n", good(t, "", "consumers", "seek", "mailer", "last", target))
	fixed := do(t, "", "consume", "mailer", target, "--lanes", "3")
	require.Equal(t, cli.ExitFailed, fixed.status)
	require.Contains(t, fixed.err, "lanes")

	good(t, "", "publish", target, "--topic", "crm", "--event-id", "1", `{"customerId":"acme"}`)
	const mistyped = `(?s)warning: --key "/payload/customer_id": all events.*share\s+one\s+lane.*customerId`
	for _, settings := range [][]string{{"--topic", "crm", "--key", "/payload/customer_id"}, {"--no-create"}} {
		crm := startCommand(t, append([]string{"consume", "crm", target}, settings...)...)
		crm.err.Find(t, mistyped+`.*crm has`)
		require.Equal(t, cli.ExitGood, crm.end())
	}
	require.Regexp(t, mistyped, do(t, "", "consumers", "show", "crm", target).err)
	right := startCommand(t, "consume", "crm2", target, "--topic", "crm", "--key", "/payload/customerId")
	right.err.Find(t, `^crm2 has 1 event`)
	require.Equal(t, cli.ExitGood, right.end())

	require.Equal(t, "mailer is removed\n", good(t, "", "consumers", "remove", "mailer", target))
	require.Contains(t, do(t, "", "consumers", "show", "mailer", target).err, `there is no consumer "mailer"`)
}

// A command fails without a limit of attempts, so its event stays visible and is retried. Someone
// skips it, and later processes the dead letters. A second service can't take the consumer over by
// accident.
func TestFailingEventsAndDeadLetters(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	fails := []string{"--", "sh", "-c", "test $ONCELOG_ID != 1 || { echo no such address >&2; exit 1; }"}

	mailer := startCommand(t, append([]string{"consume", "mailer", target, "--topic", "a"}, fails...)...)
	mailer.err.Find(t, `event 1 failed, attempt 2: no such address; next attempt in 2s\n`)
	other := do(t, "", "consume", "mailer", target, "--topic", "b", "--", "true")
	require.Equal(t, cli.ExitFailed, other.status)
	require.Regexp(t, `another worker uses the consumer mailer: it asked for events \d+s ago, and would no longer get those of the topic a\.`, other.err)
	await(t, cli.ExitGood, `mailer +1 +\S+ +\w+ ago +0 +1 +a\n`, "consumers", target) // The list may be a moment old.
	require.Regexp(t, `(?s)attempts +until the event is done\n.*failing +1\n.*\n +1 +\d+ +(in \d+s|now) +0 +no such address\n`, good(t, "", "consumers", "show", "mailer", target))
	require.Equal(t, "1 is removed\n", good(t, "", "consumers", "dead", "remove", "mailer", "1", target))
	await(t, cli.ExitGood, `mailer +0 +- +\w+ ago +0 +0 +a\n`, "consumers", target)
	require.Equal(t, cli.ExitGood, mailer.end())
	wider := startCommand(t, "consume", "mailer", target, "--topic", "b", "--change-topics", "--", "true")
	wider.err.Find(t, "events to do")
	require.Equal(t, cli.ExitGood, wider.end())

	strict := startCommand(t, append([]string{"consume", "strict", target, "--attempts", "1"}, fails...)...)
	strict.err.Find(t, "it is a dead letter now")
	require.Equal(t, cli.ExitGood, strict.end())
	again := do(t, "", append([]string{"consume", "strict", target, "--dead"}, fails...)...)
	require.Equal(t, cli.ExitFailed, again.status)
	require.Contains(t, again.err, "event 1 failed again, attempt 2: no such address; it is still a dead letter\noncelog: dead letters done: 0 of 1; to see the others, run: oncelog consumers dead strict\n")
	require.Equal(t, "dead letters done: 1 of 1\n", do(t, "", "consume", "strict", target, "--dead", "--", "true").err)
}

// If nobody reads its output, consume ends in an orderly way, and gives back the event.
func TestConsumeWithoutAReader(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	var said clitest.Buffer
	require.Equal(t, cli.ExitFailed, command.Run(t.Context(), []string{"consume", "mailer", target}, strings.NewReader(""), failingWriter{}, &said))
	require.Contains(t, said.String(), "the output is incomplete")
	shown := startCommand(t, "consume", "mailer", target)
	shown.out.Find(t, `(?s)^1 .*\n2 .*\n3 `)
	require.Equal(t, cli.ExitGood, shown.end())
}

func TestBadUseOfConsume(t *testing.T) {
	t.Parallel()
	for want, args := range map[string]string{
		"give the consumer a name":                                     "consume",
		"give the consumer a name, such":                               "consume -- cat",
		`a command comes after --, as in "oncelog consume a -- cat x"`: "consume a cat x",
		`as in "oncelog consume a -- echo '$X'"`:                       "consume a echo $X",
		"a/b\" must have 1 to 64 letters":                              "consume a/b",
		"give a command or --to, not both":                             "consume a --to http://x -- cat",
		"--to: must be a URL such as":                                  "consume a --to http://127.0.0.1:/x",
		"--secret-file: the secret's file cannot be read":              "consume a --to http://x --secret-file /nowhere",
		"--secret-file needs --to":                                     "consume a --secret-file x",
		"--sql needs a database, such as --to postgres://":             "consume a --sql x --to http://x",
		"--table needs a database":                                     "consume a --table x",
		"give --table or --sql, not both":                              "consume a --to postgres://x --sql x --table x",
		"--allow-no-rows needs --sql":                                  "consume a --to postgres://x --allow-no-rows",
		"--table \"a.b.c\": must be a table or schema.table":           "consume a --to postgres://x --table a.b.c",
		"--sql: open /nowhere: no such file":                           "consume a --to postgres://x --sql @/nowhere",
		"--concurrency: leave it out":                                  "consume a --to postgres://x --concurrency 2",
		"the statement: there is no parameter @x; the parameters are":  "consume a --to postgres://x --sql SELECT(@x)",
		"the URL of the database: write the characters":                "consume a --to postgres://a:b@c@x",
		"--concurrency 0: must be 1 or more":                           "consume a --concurrency 0",
		"the command cannot be run":                                    "consume a -- no-such-command",
		"--lanes: must be 1 to 256":                                    "consume a --lanes 257",
		"--key: must be event_id":                                      "consume a --key customer_id",
		"--attempts: must be 1 to 100":                                 "consume a --attempts 101",
		`to look at the dead letters, run "oncelog consumers dead a"`:  "consume a --dead",
		"--topic: leave it out, because --dead":                        "consume a --dead --topic b -- cat",
		"--attempts: leave it out, because --dead":                     "consume a --dead --attempts 0 -- cat",
		"--after \"x\": must be the id of an event":                    "consume a --after x",
		`unknown command "sho"; did you mean show?`:                    "consumers sho",
		"give the consumer's name":                                     "consumers remove",
		"the position to continue after":                               "consumers seek a",
		`"first": must be the id of an event, 0 for the first one`:     "consumers seek a first",
		`"x" is not the id of an event`:                                "consumers dead remove a x",
	} {
		f := do(t, "", strings.Fields(args)...)
		require.Equal(t, cli.ExitUsage, f.status, "%s: %s", args, f.err)
		require.Contains(t, f.err, want)
	}
}

func TestAWorkerThatCreatesNothingWaitsForItsConsumer(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	require.Contains(t, do(t, "", "consume", "mailer", "--no-create", "--topic=a", target).err, "--topic: leave it out")
	good(t, someEvents, "publish", target)
	mailer := startCommand(t, "consume", "mailer", "--no-create", target, "--", "sh", "-c", "echo did $ONCELOG_ID")
	mailer.err.Find(t, `waiting for the consumer mailer`)
	typo := startCommand(t, "consume", "mialer", "--no-create", target)
	typo.err.Find(t, `waiting for the consumer mialer`)
	require.Equal(t, cli.ExitGood, typo.end())
	require.Contains(t, good(t, "", "consumers", target), "There are no consumers.")

	file := filepath.Join(t.TempDir(), "definitions.toml")
	require.NoError(t, os.WriteFile(file, []byte("[consumer.mailer]\ntopic = ['a']"), 0o600))
	good(t, "", "apply", file, target)
	mailer.out.Find(t, `did 3\n`)
	require.Equal(t, cli.ExitGood, mailer.end())
	require.Equal(t, "did 1\ndid 3\n", mailer.out.String())
}

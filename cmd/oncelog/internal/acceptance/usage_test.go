package acceptance

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestWrongUse(t *testing.T) {
	t.Parallel()
	for line, says := range map[string]string{
		"clutser":                                `unknown command "clutser"; did you mean cluster?`,
		"stat --targets http://h":                `unknown command "stat"; did you mean stats or status?`,
		"relase":                                 `unknown command "relase"; the commands are `,
		"erasure":                                `unknown command "erasure"; did you mean erasures?`,
		"frobnicate":                             `unknown command "frobnicate"; the commands are aggregate, apply, audit, backup, bench, cluster, completion, config, consume`,
		"serve extra":                            `unexpected argument "extra": oncelog serve accepts 0 arguments`,
		"publish a b":                            `unexpected argument "b": oncelog publish accepts 1 argument,`,
		"cluster --nodez 3":                      "unknown flag --nodez; the flags of oncelog cluster are --config, --data-dir, --gossip-port",
		"cluster -x":                             "unknown flag -x; the flags of oncelog cluster are",
		"cluster --nodes":                        "--nodes: a value is required: a whole number",
		"cluster --nodes three":                  `--nodes "three": must be a whole number`,
		"cluster --nodes 0":                      "--nodes 0: must be 1 to 7",
		"cluster --nodes 8":                      "--nodes 8: must be 1 to 7",
		"cluster --http-port 65535":              "HTTP port of n2: 65536 isn't a port; use 1 to 65535",
		"serve --http-addr 8080":                 `--http-addr "8080": must be host:port, such as 127.0.0.1:8080`,
		"serve --raft-addr localhost:x":          `--raft-addr "localhost:x": must be host:port`,
		"serve --gossip-addr h:65536":            `--gossip-addr "h:65536": must be host:port`,
		"serve --join a:1,b":                     `--join "b": must be host:port`,
		"serve --join=":                          `--join "": must not be empty; leave it out for the default`,
		"serve --data-dir=":                      `--data-dir "": must not be empty`,
		"serve --name ../n1":                     `--name "../n1": cannot be used as the name of a directory; set --data-dir`,
		"serve --name ..":                        `--name "..": cannot be used as the name of a directory`,
		"serve --index a,b,c,d,e":                "--index: 5 fields are too many; name at most 4",
		"serve --index tags[]":                   `--index: "tags[]" leads into a list`,
		"serve --columns tags[]":                 `--columns: "tags[]" leads into a list, which can't be a column`,
		"serve --columns model,status=200":       `--columns: "status=200" is a condition; name only its field, status`,
		"serve --columns event_id":               `--columns: "event_id" is different for each event`,
		"serve --max-topics 0":                   "--max-topics 0: must be 1 or more",
		"serve --bootstrap-expect 8":             "--bootstrap-expect 8: must be 1 to 7",
		"serve --pprof-addr nowhere":             "--pprof-addr",
		"serve --pprof-addr 0.0.0.0:6060":        "--pprof-addr 0.0.0.0:6060: must be a loopback address; from elsewhere: ssh -L 6060:127.0.0.1:6060 HOST",
		"serve --pprof-addr :6060":               "--pprof-addr :6060: must be a loopback address",
		"serve --pprof-addr 10.0.0.1:6060":       "--pprof-addr 10.0.0.1:6060: must be a loopback address",
		"serve --http-addr 10.0.0.1:8080":        "--http-addr 10.0.0.1:8080 can be reached from other machines, and the cluster has no secret",
		"serve --raft-addr 0.0.0.0:7000":         "--raft-addr 0.0.0.0:7000 can be reached from other machines",
		"serve --gossip-addr [::]:7946":          "--gossip-addr [::]:7946 can be reached from other machines",
		"serve --api-cert-file c":                "--api-cert-file and --api-key-file: one needs the other",
		"serve --log-level loud":                 `--log-level "loud": must be info or debug or warn or error`,
		"serve --log-format xml":                 `--log-format "xml": must be text or json`,
		"serve --config /no/such/file":           `--config "/no/such/file": must be a TOML file`,
		"load --output xml":                      `--output "xml": must be table or json`,
		"load --events -1":                       "--events -1: must be 0 or more",
		"load --events 0":                        "--events 0: must be 1 or more without a duration",
		"load --duplicates 1":                    "--duplicates 1: must be 0 or more and less than 1",
		"load --duplicates half":                 `--duplicates "half": must be a number`,
		"load --concurrency 0":                   "--concurrency 0: must be 1 to 10000",
		"load --batch 0":                         "--batch 0: must be 1 to 100000",
		"load --rate -1":                         "--rate -1: must be 0 or more",
		"load --duration fast":                   `--duration "fast": must be a duration such as 1.5s, 2m or 7d`,
		"load --topics=":                         "--topics: there must be at least one",
		"load --seed -1":                         `--seed "-1": must be a whole number of 0 or more`,
		"load --verify=maybe":                    `--verify "maybe": must be true or false`,
		"load --targets ftp://x":                 "--targets: must be base URLs such as http://127.0.0.1:8080",
		"demo --events 0":                        "--events 0: must be 1000 or more",
		"demo --rate -1":                         "--rate -1: must be 0 or more",
		"stats --targets http://h/path":          "--targets: must be base URLs",
		"stats --consistency eventual":           `--consistency "eventual": must be linearizable or stale`,
		"events --limit -1":                      "--limit -1: must be 0 or more",
		"events --since someday":                 `--since "someday": is not a timestamp like 2025-12-19T06:36:16.388Z; for a time before now, write 1h, 7d, today or this-month`,
		"events --until 01/02/2026":              `--until "01/02/2026": could begin with the day or with the month`,
		"retention set --max-age 1.5s":           `--max-age "1.5s": must be at least 1s, in whole seconds, such as 90m, 30d, 2w or 1y`,
		"retention set --max-bytes much":         `--max-bytes "much": must be a number of bytes, such as 500MB or 10GiB`,
		"events --newest -1":                     "--newest -1: must be 0 or more",
		"events -n 0":                            "--newest 0: shows no events; to wait for new ones, add --follow",
		"events -n 5 --limit 5":                  "--newest and --limit: use one of them",
		"events -f --order -id":                  "--follow: leave out --order",
		"get":                                    `name an event, such as "oncelog get 40061" or "oncelog get order A1"`,
		"get order":                              `"order" is not the id of an event; to name an event by its topic, add its event_id`,
		"get 0":                                  `"0" is not the id of an event`,
		"get order -A1":                          "put -- before the topic",
		"get order A1 A2":                        `unexpected argument "A2"`,
		"events --order time":                    `--order "time": must be id or -id or timestamp or -timestamp`,
		"leave --targets a:1,b:2":                "--targets has 2 nodes: give the name or id",
		"leave n1 n2":                            `unexpected argument "n2": oncelog leave accepts 1 argument,`,
		"status --timeout soon":                  `--timeout "soon": must be a duration`,
		"tail --follow=false":                    "--follow=false: to see only stored events",
		"tail --after first":                     `--after "first": must be the id of an event, 0 for the first one, or last`,
		"status --timeout 0":                     "--timeout 0s: must be more than 0",
		"verify":                                 "verify needs either --data-dir",
		"verify --data-dir a --targets http://h": "verify needs either --data-dir",
		"serve --bootstrap-expect 1 --join a:1":  "would join no other",
		"version --output yaml":                  `--output "yaml": must be table or json`,
		"token create":                           "the token needs a name",
		"token create x":                         "--can is required: publish, read, consume, admin, define",
		"token create x --can read --expires y":  `--expires "y": is not a timestamp`,
		"token revoke":                           "give the token's id",
	} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			f := do(t, "", strings.Fields(line)...)
			require.Equal(t, cli.ExitUsage, f.status, f.err)
			require.Contains(t, f.err, "oncelog: ")
			require.Contains(t, f.err, says)
			require.Contains(t, f.err, "for help, run \"oncelog")
			require.Empty(t, f.out)
		})
	}

	path := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(path, []byte("[inbox.a]\n"), 0o600))
	f := do(t, "", "cluster", "--config", path, "--data-dir", "/nowhere")
	require.Equal(t, cli.ExitUsage, f.status, "no node is started")
	require.Contains(t, f.err, `inbox.a: scheme "": must be github, stripe or standard`)
}

func TestAWrongGuessGetsAHint(t *testing.T) {
	t.Parallel()
	for line, hint := range map[string]string{
		"leader":                     `"oncelog status"`,
		"members":                    `"oncelog status"`,
		"count --topic order":        `"oncelog aggregate"`,
		"meter list":                 `"oncelog meter"`,
		"cluster status":             `"oncelog status"`,
		"cluster status --targets h": `"oncelog status"`,
		"status --url h":             "use --targets",
		"--url h status":             "use --targets",
		"publish --id 1":             "use --event-id",
		"get --id 1":                 `"oncelog get 40061"`,
		"serve --url h":              "the flags of oncelog serve are",
	} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			f := do(t, "", strings.Fields(line)...)
			require.Equal(t, cli.ExitUsage, f.status, f.err)
			require.Contains(t, f.err, hint)
		})
	}
}

func TestNoDestructiveCommandIsSuggested(t *testing.T) {
	t.Parallel()
	for line, destructive := range map[string]string{
		"leader": "leave", "lease": "leave", "era": "erase", "refuse": "refund", "meter format": "forget",
		"meter re": "remove", "token invoke": "revoke", "consumers peek": "seek", "backup restart": "restore",
	} {
		require.NotRegexp(t, `did you mean.*\b`+destructive+`\b`, do(t, "", strings.Fields(line)...).err, line)
	}
}

// A shell variable that isn't set must not make a command read, publish or allow the wrong thing.
// The command fails before it contacts a node.
func TestEmptyValuesAreRefused(t *testing.T) {
	t.Parallel()
	asked := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("%s %s was sent", r.Method, r.URL)
		w.WriteHeader(http.StatusNotFound)
	}))
	t.Cleanup(asked.Close)
	for line, flag := range map[string]string{
		"events --topic=":                      "topic",
		"events --event-id=":                   "event-id",
		"events --source= --since 1h":          "source",
		"tail --after 1 --topics=":             "topics",
		"consume hooks --to=":                  "to",
		"publish --topic a --event-id= {}":     "event-id",
		"token create x --can read --topic=,":  "topic",
		"token create x --can read --expires=": "expires",
		"verify --data-dir= --settle 1ms":      "data-dir",
	} {
		f := do(t, "", append(strings.Fields(line), "--targets", asked.URL)...)
		require.Equal(t, cli.ExitUsage, f.status, "%s: %s", line, f.err)
		require.Contains(t, f.err, "--"+flag+` "": must not be empty; leave it out for the default`)
	}
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	f := do(t, "", "events", "--ca-file=", "--token-file=", "--targets", other.URL)
	require.Equal(t, 1, f.status, "without a file, as without the flag: %s", f.err)
}

func TestVersion(t *testing.T) {
	t.Parallel()
	require.Contains(t, good(t, "", "version"), "oncelog")
	require.Contains(t, good(t, "", "version", "--output", "json"), `"go": "go1.`)
}

func TestWrongUseOfCSV(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"events --field a":         "add --output csv",
		"events -o csv --follow":   "use --output json",
		"events -o csv --field .a": `--field ".a": a field doesn't start with a dot`,
		"events -o csv --field=":   "must not be empty",
		"tail -o csv":              "table or json",
	} {
		f := do(t, "", strings.Fields(command)...)
		require.Equal(t, cli.ExitUsage, f.status, command)
		require.Contains(t, f.err, want, command)
	}
}

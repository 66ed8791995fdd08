package acceptance

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// runsAtNewNode returns a function that runs a line. Two single quotes stand for an empty argument.
func runsAtNewNode(t *testing.T) func(status int, line string) result {
	address, _ := startNode(t)
	return func(status int, line string) result {
		t.Helper()
		args := cli.NamesOf(strings.Fields(line), func(word string) string { return strings.TrimPrefix(word, "''") })
		r := do(t, "", append(args, "--targets="+address)...)
		require.Equal(t, status, r.status, "%s: %s", line, r.err)
		return r
	}
}

func TestMeterChangeWarnsOfEachRisk(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	run := runsAtNewNode(t)
	run(cli.ExitGood, `publish -t usage {"customer":"acme","cost":5,"status":200}`)
	run(cli.ExitGood, createWallet+" --after 0 --yes")
	require.Regexp(t, `^after +topics +where +aliases\n +0 +usage\n.* isn't protected`, run(cli.ExitGood, "meter change wallet").out)
	for _, c := range [][2]string{
		{"--alias usd=cost", `^warning: a negative amount in cost can create credit, and schemas ignore aliases.*\n$`},
		{"--topic usage,batch", `^warning: .*needs batch too.*403.*erase --meters.*\nwarning: a negative amount in batch.*\n.*no such topic\n$`},
		{"--where state<400", `^warning: .* is free.*422.*final refusal.*\nwarning: --where "state<400": no event has the field.*\n$`},
		{"--where state<400 --alias usd=cost --topic batch,usage", `^$`},
		{"--where state<400 --where payload.usd>0", `^warning: .*usd>0" ignores aliases.*only cost can be free`},
		{"--where payload.usd>0", `^warning: .*"state<400" no longer applies`},
		{"--where ''", `^warning: the condition ".*usd>0" no longer applies.*\n$`},
		{"--protect", `^$`},
		{"--alias ''", `^warning: an event with only cost now adds nothing to usd`},
	} {
		assert.Regexp(t, c[1], run(cli.ExitGood, "meter change wallet --dry-run "+c[0]).err, c[0])
		assert.Regexp(t, c[1], run(cli.ExitGood, "meter change wallet --yes "+c[0]).err, c[0])
	}
	const revisions = `after  topics        where                     aliases
    0  usage
    1  usage                                   usd=cost
    1  usage, batch                            usd=cost
    1  usage, batch  state<400                 usd=cost
    1  usage, batch  state<400, payload.usd>0  usd=cost
    1  usage, batch  payload.usd>0             usd=cost
    1  usage, batch                            usd=cost
    1  usage, batch
the meter wallet is protected against removal
`
	require.Equal(t, revisions, run(cli.ExitGood, "meter change wallet").out)
	require.Contains(t, run(cli.ExitGood, "meter change wallet --protect -o json").out, `"protected":true,"revisions":[`)
	require.Contains(t, run(cli.ExitGood, "meter").out, "ready, protected")
	for _, line := range []string{"meter", createWallet, "meter statement wallet"} {
		assert.Contains(t, run(cli.ExitGood, line).err, "wallet was changed after position 1", line)
	}

	for flags, want := range map[string]string{
		"--topic usage":             "--topic must still select \"batch\"",
		"--topic ''":                "must not be empty",
		"--topic usage,batch,grant": "grant",
		"--alias cost":              "--alias must be the meter's field",
		"--alias customer=account":  "--alias",
		"--where a~b":               "--where",
		"--where a=1 --where ''":    "can't be combined",
		"--protect false":           `unexpected argument "false"`,
	} {
		assert.Contains(t, run(cli.ExitUsage, "meter change wallet --dry-run "+flags).err, want, flags)
		assert.Contains(t, run(cli.ExitUsage, "meter change wallet "+flags).err, want, flags)
	}
	require.Equal(t, revisions, run(cli.ExitGood, "meter change wallet").out)
	require.Contains(t, run(cli.ExitFailed, "meter change absent --protect").err, `there is no meter "absent"`)

	for _, alias := range []string{"cost", "cost=usd", "usd=items[0]"} {
		assert.Contains(t, run(cli.ExitUsage, "meter create costs -t usage --sum usd --alias "+alias).err, "--alias ")
	}
	created := run(cli.ExitGood, "meter create costs -t usage --sum usd --alias usd=cost")
	require.Regexp(t, `^(examined .*\n)*warning: a negative amount in cost lowers the total.*\n(examined .*\n)*$`, created.err)
	require.Equal(t, "count,sum(usd)\n1,5\n", run(cli.ExitGood, "meter show costs -o csv").out)
	created = run(cli.ExitGood, "meter create small -t usage --sum usd --alias usd=cost --where cost<9")
	require.Contains(t, created.err, `"cost<9" ignores aliases, so an event with only usd can be free`)

	// A busy topic hides no typo.
	run(cli.ExitGood, "load --events 16000")
	for _, typo := range []string{"stauts<400", "stauts<300 --dry-run"} {
		assert.Contains(t, run(cli.ExitUsage, "meter change wallet --where "+typo).err, `did you mean "status"?`)
	}
	assert.Contains(t, run(cli.ExitGood, "meter change wallet --where state<400").err, `has the field "state"`)
}

func TestANewConditionDoesNotDropTheOldOne(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	run(cli.ExitGood, createWallet+" --where status!=500")
	for _, flags := range []string{"", " --dry-run"} {
		refusal := run(cli.ExitUsage, "meter change wallet --where topic!=batch"+flags).err
		require.Contains(t, refusal, "--where 'status!=500' --where 'topic!=batch'")
	}
	require.NotContains(t, run(cli.ExitGood, "meter change wallet").out, "batch")
	for _, flags := range []string{
		"--where /payload/status<400", "--where status<400 --where topic!=batch", "--where topic!=batch", "--where topic!=batch",
		"--protect", "--where ''", "--where plan!=free",
	} {
		run(cli.ExitGood, "meter change wallet "+flags)
	}
}

func TestADryRunFindsAMisspelledTopicOfAnEmptyMeter(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	run(cli.ExitGood, createWallet)
	run(cli.ExitGood, "meter thresholds wallet --notices billing --balance 1")
	run(cli.ExitGood, "publish -t batch {}")
	tried := run(cli.ExitGood, "meter change wallet --topic usage,bacth --dry-run -o json")
	require.Regexp(t, `"bacth": there is no such topic.*batch`, tried.err)
	require.JSONEq(t, `{"dry_run":true,"meter":"wallet","differs":true}`, tried.out)
	require.Contains(t, run(cli.ExitGood, "meter change wallet --topic usage --dry-run").out, "wouldn't change")
	require.Contains(t, run(cli.ExitUsage, "meter change wallet --topic usage,billing --dry-run").err, "notices")
}

func TestNoCommandRemovesAProtectedMeter(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	const definition = "[meter.wallet]\ntopic = [\"usage\"]\nwhere = []\nsum = \"usd\"\nby = [\"customer\"]\ngrants = \"grant\"\n"
	protected := definition + "protect = true\n"
	run(cli.ExitGood, "apply "+saveDefinitions(t, protected))
	run(cli.ExitGood, `publish -t grant {"customer":"acme","usd":50,"expires":"never"}`)
	run(cli.ExitGood, `publish -t grant {"customer":"bolt","usd":1,"expires":"never"}`)

	for _, line := range []string{"meter remove wallet", "meter remove wallet --yes", "meter remove wallet --yes -o json"} {
		require.Contains(t, run(cli.ExitFailed, line).err, "oncelog meter change wallet --protect=false")
	}
	run(cli.ExitGood, "apply --allow-loss "+saveDefinitions(t, ""))
	run(cli.ExitGood, "apply --allow-loss "+saveDefinitions(t, definition))
	run(cli.ExitFailed, "apply "+saveDefinitions(t, definition+"protect = false"))
	run(cli.ExitFailed, "apply --allow-loss "+saveDefinitions(t, strings.Replace(definition, "usd", "eur", 1)))
	run(cli.ExitFailed, strings.Replace(createWallet, "usd", "eur", 1)+" --after 0")
	run(cli.ExitGood, "erase --where customer=bolt --meters --yes")
	require.NotContains(t, run(cli.ExitGood, "retention set grant --max-age 1d --dry-run").err, "--protect")
	require.Equal(t, protected, run(cli.ExitGood, "definitions").out)
	require.Equal(t, "customer,count,sum(usd),balance,credit\nacme,0,0,50,50\n", run(cli.ExitGood, "meter show wallet -o csv").out)

	changed := saveDefinitions(t, definition+"alias = 'usd=cost'\nprotect = false")
	require.Regexp(t, `LOSS +meter wallet +alias \["usd=cost"\], no longer protect`, run(cli.ExitGood, "apply --allow-loss "+changed).out)
	run(cli.ExitGood, "apply --check --strict "+changed)
	removal := run(cli.ExitGood, "meter remove wallet --yes").err
	require.Contains(t, removal, "the meter was changed")
	require.NotContains(t, removal, "meter create")
}

// As in docs/recovery.md, saved events get their earlier charges if a change is repeated at its position.
func TestAChangeCanBeRepeatedBetweenSavedEvents(t *testing.T) {
	t.Parallel()
	old, undone := runsAtNewNode(t), runsAtNewNode(t)
	const usage, change = `publish -t usage {"customer":"acme","usd":1,"cost":10}`, "meter change wallet --alias usd=cost"
	for _, line := range []string{createWallet, usage, usage, change, usage} {
		old(cli.ExitGood, line)
	}
	after := strings.Fields(strings.Split(old(cli.ExitGood, "meter change wallet").out, "\n")[2])[0]
	later := strings.SplitAfter(old(cli.ExitGood, "events --output json").out, "\n")
	last := slices.IndexFunc(later, func(line string) bool { return strings.HasPrefix(line, `{"id":`+after+",") })
	publish := func(lines []string) string {
		file := filepath.Join(t.TempDir(), "later.jsonl")
		require.NoError(t, os.WriteFile(file, []byte(strings.Join(lines, "")), 0o600))
		return "publish " + file
	}
	for _, line := range []string{createWallet, publish(later[:last+1]), change, publish(later[last+1:])} {
		undone(cli.ExitGood, line)
	}
	require.Contains(t, undone(cli.ExitGood, "meter show wallet -o csv").out, "acme,3,12,")
}

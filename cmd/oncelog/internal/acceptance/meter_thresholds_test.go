package acceptance

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestMeterThresholdsSaysWhatItHasUnderstood(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	args := func(line string) []string { return strings.Fields("meter " + line + " --targets=" + address) }
	run := func(line string) string { return good(t, "", args(line)...) }
	run("create wallet -t usage --sum usd --by customer --grants grant")
	run("create calls -t usage --by customer")
	for line, want := range map[string]string{
		"wallet --percent 95,80 --balance 2.50": "80% or 95% of the allowances, and at a balance of 2.5",
		"calls --percent 80 --of quota":         "80% of quota",
		"calls --total 1,500 --total 1e3":       "a total of 1 or 500 or 1000",
	} {
		name := strings.Fields(line)[0]
		want = name + " stores notices in billing at " + want + "\n"
		assert.Equal(t, "the meter "+want, run("thresholds --notices billing "+line))
		assert.Equal(t, "the meter "+want, run("thresholds "+name))
		assert.Contains(t, do(t, "", args("")...).err, want)
	}

	before := run("thresholds wallet -o json")
	require.Contains(t, before, `"thresholds":{"notices":"billing","percent":["80","95"],"balance":["2.5"]}`)
	for line, want := range map[string]string{
		"wallet --percent 80":                   "--notices is required",
		"wallet --notices n":                    "the command needs at least one number in --percent, --total or --balance",
		"wallet --notices n --percent 80%":      `--percent has "80%"; write a number without a unit`,
		"wallet --notices n --total 5":          "wallet is a balance; use --balance or --percent",
		"wallet --notices usage --balance 1":    "--notices is a topic that the meter wallet counts",
		"wallet --off --percent 80":             "--off removes all thresholds",
		"wallet --off --new-rules":              "leave out --new-rules",
		"calls --notices n --balance 1":         "use --total or --percent",
		"calls --notices n --percent 80":        "--of is required with --percent",
		"calls --notices n --total 1 --of plan": "--of has no effect without --percent",
		"calls --notices n --total 10,000":      `--total "10,000": must be written without commas inside a number`,
	} {
		r := do(t, "", args("thresholds "+line)...)
		assert.Equal(t, cli.ExitUsage, r.status, line)
		assert.Contains(t, r.err, want, line)
	}
	require.Equal(t, before, run("thresholds wallet -o json"))
	require.Contains(t, do(t, "", args("thresholds absent --off")...).err, `there is no meter "absent"`)

	require.Contains(t, before, `"new_rules":true`)
	require.Equal(t, before, run("thresholds wallet --new-rules -o json"))

	// The commands that a removal prints bring the thresholds back too.
	for _, command := range regexp.MustCompile(`(?m)^  oncelog meter (.*)`).FindAllStringSubmatch(do(t, "", args("remove wallet")...).err, -1) {
		require.Equal(t, cli.ExitGood, do(t, "", args(command[1])...).status, command[0])
	}
	require.Equal(t, before, run("thresholds wallet -o json"))

	for _, line := range []string{"wallet --off", "wallet --off", "wallet", "wallet --new-rules"} {
		require.Equal(t, "the meter wallet has no thresholds\n", run("thresholds "+line))
	}
}

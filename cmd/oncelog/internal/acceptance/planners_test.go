package acceptance

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func unwrapped(r result) string { return strings.Join(strings.Fields(r.out+r.err), " ") }

func TestApplyAndRetentionSetBothNoticeAMisspelledRule(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	run(cli.ExitGood, "publish -t invoice {}")
	const warning = "the rule matches no topic; did you mean invoice?"
	file := saveDefinitions(t, "retention.invoices.forever = true\n")
	for _, line := range []string{
		"apply --dry-run " + file, "retention set invoices --forever --dry-run",
		"retention set invoices --max-age 7y", "retention set invoices --forever",
	} {
		assert.Contains(t, unwrapped(run(cli.ExitGood, line)), warning, line)
	}
	for _, line := range []string{
		"apply " + file, "retention set invoices --forever", "retention set inv* --max-age 7y",
		"retention set --max-age 7y", "retention remove invoices",
	} {
		assert.NotContains(t, unwrapped(run(cli.ExitGood, line)), "warning", line)
	}
}

func TestApplyAndMeterKeepBothCountWhatTheyRemove(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	run(cli.ExitGood, "meter create rpm -t call --window minute --keep 5h")
	for _, hours := range []time.Duration{0, 3, 4} {
		run(cli.ExitGood, "publish -t call {} --timestamp "+time.Now().Add(-hours*time.Hour).Format(time.RFC3339))
	}
	for keep, effect := range map[string]string{
		"1h":   "would permanently remove up to 2 windows with the totals of 2 events",
		"290m": "removes no windows now",
	} {
		file := saveDefinitions(t, "meter.rpm = {topic = 'call', window = 'minute', keep = '"+keep+"'}\n")
		assert.Contains(t, unwrapped(run(cli.ExitGood, "apply --dry-run --allow-loss "+file)), effect)
		assert.Contains(t, unwrapped(run(cli.ExitGood, "meter keep rpm --dry-run "+keep)), effect)
	}
}

package acceptance

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestPreviewsJudgeEachTopicOfAMeter(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	said := func(line string) string { return run(cli.ExitGood, line).err }
	said(`publish -t usage {"usd":5,"status":200}`)
	said(`publish -t batch {"usd":5}`)
	said(`publish -t images {"price":5,"status":200}`)
	said("retention set batch --max-age 1d --keep-keys 2d --yes")
	assert.NotContains(t, said("meter create m -t usage --sum usd --where status<400"), "warning")

	const keys = "\ntopic = ['usage', 'batch', 'images']\nsum = 'usd'\nwhere = ['status<400']"
	for _, line := range []string{
		"apply --dry-run --allow-loss " + saveDefinitions(t, "[meter.m]"+keys),
		"apply --dry-run " + saveDefinitions(t, "[meter.new]"+keys),
		"meter create new -t usage,batch,images --sum usd --where status<400",
		"meter change m -t usage,batch,images",
	} {
		warnings := said(line)
		assert.Contains(t, warnings, `"status<400": in the topic batch, none of the newest events would count`, line)
		assert.Contains(t, warnings, `sum "usd": in the topic images, `, line)
		assert.Regexp(t, "keys of batch can expire.*twice", warnings, line)
		assert.NotContains(t, warnings, "topic usage", line)
	}
	assert.NotRegexp(t, "in the topic|expire", said("meter change m --where status<400 --where topic!=batch"))
	assert.NotContains(t, said("meter create errors -t usage,images --where status>=500"), "warning")
}

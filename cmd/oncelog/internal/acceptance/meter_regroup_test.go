package acceptance

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestMeterShowRegroupsLikeAggregate(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create users -t call --sum usd --by customer,user --window day", cli.ExitGood)
	for _, call := range []string{
		`01T09:00Z {"customer":"acme","user":"ann","usd":1}`, `02T09:00Z {"customer":"acme","user":"ann","usd":2}`,
		`02T09:00Z {"customer":"acme","user":"bob","usd":4}`, `02T09:00Z {"customer":"bolt","usd":8}`,
	} {
		want("publish -t call --timestamp 2026-12-"+call, cli.ExitGood)
	}
	for _, words := range []string{
		"--by customer --distinct user --window month", "--by user,customer --window day --top 2 -o csv",
		"--distinct user,customer --window day",
	} {
		require.Equal(t, want("aggregate call --sum usd "+words, cli.ExitGood), want("meter show users "+words, cli.ExitGood))
	}
	want(`hold -t call --event-id r1 --timestamp 2026-12-03T09:00Z --limit users=99 {"customer":"acme","user":"cy","usd":16}`, cli.ExitGood)
	want("meter show users --by customer --distinct user --window month --held --json", cli.ExitGood,
		`"by":{"customer":"acme"},"count":3,"sum":{"usd":"7"},"distinct":{"user":2},"held":{"usd":"16"}}`,
		`warning: --distinct "user": the field is missing or null in 1 of`)
	want("meter show users --by model", cli.ExitFailed, "only keeps customer, user")
}

func TestMeterCreateRejectsSeveralSums(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create a -t call --sum input --sum output", cli.ExitUsage, `can't be both "input" and "output"`, "--also-sum")
	want("meter create a -t call --sum input,output", cli.ExitUsage, "takes one field", "--also-sum")
	want("meter", cli.ExitGood, "no meters")
	want("meter create a -t call --sum input --sum input --also-sum output --json", cli.ExitGood, `"sum":"input"`)
	want("meter create b -t call --sum /payload/input,output --json", cli.ExitGood, `"sum":"/payload/input,output"`)
	want("meter create c -t call --sum=", cli.ExitUsage, "must not be empty")
}

func TestAReadRejectsASecondSourceOrEventID(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("publish -t call --source a --event-id a {}", cli.ExitGood)
	for _, command := range []string{"events", "aggregate", "export --dir " + t.TempDir()} {
		for _, flag := range []string{"--source", "--event-id"} {
			want(command+" "+flag+" a "+flag+" b", cli.ExitUsage, flag+` can't be both "a" and "b"`)
		}
	}
	want("consume mailer --source a --source b", cli.ExitUsage, "--where source=")
	want("events --source a --source a --event-id a", cli.ExitGood, "call")
	want("events --where source=a --where source=b", cli.ExitGood, "call")
}

func TestMeterShowHasEachFunctionLikeAggregate(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	const rest = "--min ms --max ms --avg ms --last seats --by customer"
	want("meter create usage -t call --sum usd --also-sum input,output "+rest, cli.ExitGood)
	want(`publish -t call {"customer":"acme","usd":1,"input":10,"output":3,"ms":40,"seats":2}`, cli.ExitGood)
	want(`publish -t call {"customer":"acme","usd":2,"input":20,"output":4,"ms":25,"seats":3}`, cli.ExitGood)
	require.Equal(t, want("aggregate call --sum usd,input,output "+rest, cli.ExitGood), want("meter show usage", cli.ExitGood))
	want("meter", cli.ExitGood, "usd, sum(input), sum(output)")
	want("meter create other -t call --also-sum /nowhere/a", cli.ExitUsage, `--also-sum "/nowhere/a"`)
}

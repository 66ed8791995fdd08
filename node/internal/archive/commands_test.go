package archive

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

func TestTheCommandsThatRepeatChanges(t *testing.T) {
	t.Parallel()
	change := func(c oncelog.MeterChange) any { return raftfsm.MeterChangeRequest{Meter: "wallet", MeterChange: c} }
	for want, request := range map[string]any{
		"erase --expired":                 oncelog.Erasure{Expired: true},
		"erase 2 --expired":               oncelog.Erasure{IDs: []uint64{2}, Expired: true},
		"erase 1-2 5 --reason 'ticket 7'": oncelog.Erasure{IDs: []uint64{1, 2, 5, 6}, Reason: "ticket 7"},

		"token create shop --can read --topic 'a*' --rate 5 --expires 2030-01-01T00:00:00Z": raftfsm.TokenRequest{
			Name: "shop", Can: []string{"read"}, Topics: []string{"a*"}, Rate: 5, Expires: "2030-01-01T00:00:00Z",
		},
		"token create owner --can read --can admin": raftfsm.TokenRequest{
			Name: "owner", Can: []string{"read", "admin"}, Topics: []string{"a*"},
		},
		"token revoke 000000ff":          raftfsm.RevocationRequest{Token: 255},
		"schema remove a":                raftfsm.SchemaRequest{Topic: "a"},
		"retention set a --max-events 5": oncelog.RetentionRule{Topic: "a", MaxEvents: 5},
		"retention remove":               oncelog.RetentionRule{},
		"consumers remove -- -c":         raftfsm.ConsumerRemovalRequest{Consumer: "-c"},

		`meter create wallet --topic usage --sum usd --by org --zone UTC --grants grant --alias '"usd=cost,net"'`: oncelog.Meter{
			Name: "wallet", Topics: []string{"usage"}, Sum: "usd", By: []string{"org"}, Zone: "UTC", Grants: "grant",
			Aliases: []string{"usd=cost,net"},
		},
		// Nodes would reject the window 2m next to this keep.
		"meter create m --topic a --window 120s --keep 30d": oncelog.Meter{Name: "m", Topics: []string{"a"}, Window: "2m", Keep: "30d"},

		"meter change wallet --protect": change(oncelog.MeterChange{Protected: new(true)}),
		"meter change wallet --topic usage --topic batch --where 'org!=internal' --alias usd=cost --alias usd=price": change(
			oncelog.MeterChange{Topics: []string{"usage", "batch"}, Where: []string{"org!=internal"}, Aliases: []string{"usd=cost", "usd=price"}},
		),
		"meter change wallet --where '' --alias '' --protect=false": change(
			oncelog.MeterChange{Where: []string{}, Aliases: []string{}, Protected: new(false)},
		),
		"meter remove wallet":                             raftfsm.MeterRemovalRequest{Meter: "wallet"},
		"meter keep rpm 1h":                               raftfsm.KeepRequest{Meter: "rpm", Keep: "1h"},
		"meter forget rpm --where org=VALUE --reason law": raftfsm.ForgetRequest{Meter: "rpm", Fields: []string{"org"}, Reason: "law"},

		"meter thresholds rpm --off": raftfsm.ThresholdsRequest{Meter: "rpm"},
		"meter thresholds rpm --notices grant --percent 80 --percent 95 --of quota": raftfsm.ThresholdsRequest{
			Meter: "rpm", Thresholds: oncelog.Thresholds{Notices: "grant", Percent: []string{"80", "95"}, Of: "quota"},
		},
		"meter thresholds wallet --notices billing --percent 80 --balance 5 --new-rules": raftfsm.ThresholdsRequest{
			Meter: "wallet", Thresholds: oncelog.Thresholds{Notices: "billing", Percent: []string{"80"}, Balance: []string{"5"}}, NewRules: true,
		},
	} {
		require.Equal(t, "oncelog "+want, spell(raftfsm.LeftOutChange{Request: request}, 5).Command)
	}
	schema := raftfsm.LeftOutChange{Request: raftfsm.SchemaRequest{Topic: "a", Document: "{}"}}
	require.Equal(t, "printf %s '{}' | oncelog schema set a -", spell(schema, 5).Command)
	later := raftfsm.LeftOutChange{Text: "erase", Request: oncelog.Erasure{IDs: []uint64{6}}}
	require.Equal(t, Change{Text: "erase"}, spell(later, 5), "another event will get that position")
}

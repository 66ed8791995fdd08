package erase

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

func TestTheAdviceFitsTheMeter(t *testing.T) {
	t.Parallel()
	var said strings.Builder
	c := &console.Console{Err: &said}
	wallet := oncelog.Meter{Name: "wallet", Sum: "n", By: []string{"customer"}, Grants: "grant"}
	warnOfNoRefund(c, []oncelog.Meter{{Name: "calls"}, wallet})
	require.Contains(t, said.String(), "calls, wallet; to cancel the events in wallet, publish the opposite amounts")
	chat := oncelog.Meter{Name: "chat", Sum: "n", Topics: []string{"usage", "refund"}}
	sms := oncelog.Meter{Name: "sms", Sum: "n", Topics: []string{"sms", "refund", "sms-refund"}, Where: []string{"topic != refund"}}
	warnOfNoRefund(c, []oncelog.Meter{chat, sms, wallet})
	require.Contains(t, said.String(), `in chat, run "oncelog refund" first; to cancel the events in sms, `+
		`run "oncelog refund --to sms-refund" first; to cancel them in wallet too, add a topic`)
	sayWhatStays(c, &wallet)
	require.Contains(t, said.String(), "paid credit")
}

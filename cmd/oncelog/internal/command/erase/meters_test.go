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
	sayWhatStays(c, &wallet)
	require.Contains(t, said.String(), "paid credit")
}

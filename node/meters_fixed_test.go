package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestAnotherDefinitionOfAMeterSaysWhatDiffers(t *testing.T) {
	t.Parallel()
	plain := oncelog.Meter{Name: "plain", Topics: []string{"a", "b"}, Sum: "usd", By: []string{"x", "y"}, Window: "day"}
	wallet := oncelog.Meter{Name: "wallet", Topics: []string{"a"}, Sum: "usd", Grants: "grant"}
	c := nodeWithMeters(t, plain, wallet)
	c.want("POST /publish", usageJSON("1", `{}`, ""), 200)
	for want, change := range map[string]func(*oncelog.Meter){
		`topics is ["a" "b"], not ["a"]`:                       func(m *oncelog.Meter) { m.Topics = []string{"a"} },
		`where is unset, not ["n>1"]`:                          func(m *oncelog.Meter) { m.Where = []string{"n>1"} },
		`by is ["x" "y"], not ["y" "x"]`:                       func(m *oncelog.Meter) { m.By = []string{"y", "x"} },
		`zone is "UTC", not "Europe/Berlin"`:                   func(m *oncelog.Meter) { m.Zone = "Europe/Berlin" },
		`sum is "usd", not unset; window is "day", not "week"`: func(m *oncelog.Meter) { m.Sum, m.Window = "", "1w" },
		`grants is "grant", not "gift"`:                        func(m *oncelog.Meter) { *m = wallet; m.Grants = "gift" },
		`after is 0, not 1`:                                    func(m *oncelog.Meter) { *m = wallet; m.After = new(uint64(1)) },
		// Other spellings and another order of the topics aren't differences.
		`sum is "usd", not "eur"`: func(m *oncelog.Meter) { m.Sum, m.Topics, m.Window, m.Zone = "eur", []string{"b", "a"}, "1d", "utc" },
	} {
		m := plain
		change(&m)
		_, _, err := c.n.meters.CreateMeter(t.Context(), m)
		require.ErrorIs(t, err, oncelog.ErrFixed)
		require.ErrorContains(t, err, "another definition ("+want+"); choose a new name")
	}
	c.want("PUT /meters/wallet", `{"topics":["a"],"sum":"eur","grants":"grant"}`, 409, `sum is \"usd\", not \"eur\"`)
}

package meter_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// Nodes of earlier versions apply the same definitions, and only know windows by their names.
func TestADefinitionNamesItsWindow(t *testing.T) {
	t.Parallel()
	define := func(window string) ([]byte, error) {
		return meter.Define(&oncelog.Meter{Name: "m", Topics: []string{"t"}, Window: window})
	}
	for spelling, name := range map[string]string{"1h": "hour", "1d": "day", "1w": "week"} {
		want, err := define(name)
		require.NoError(t, err)
		got, err := define(spelling)
		require.NoError(t, err)
		require.Equal(t, string(want), string(got))
		_, err = meter.Decode(1, bytes.Replace(want, []byte(name), []byte(spelling), 1))
		require.Error(t, err)
	}
	_, err := define("6h")
	require.ErrorIs(t, err, oncelog.ErrInvalid)
}

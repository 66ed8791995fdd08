package meter_test

import (
	"bytes"
	"strings"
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
	for spelling, name := range map[string]string{"1h": "hour", "1d": "day", "1w": "week", "360m": "6h", "2w": "14d"} {
		want, err := define(name)
		require.NoError(t, err)
		got, err := define(spelling)
		require.NoError(t, err)
		require.Equal(t, string(want), string(got))
		_, err = meter.Decode(1, bytes.Replace(want, []byte(name), []byte(spelling), 1))
		require.Error(t, err)
	}
	_, err := define("5h")
	require.ErrorIs(t, err, oncelog.ErrInvalid)
}

// A definition without a zone gets the zone UTC, which counts toward the limit on its size.
func TestEveryDefinitionThatIsAcceptedCanBeDecoded(t *testing.T) {
	t.Parallel()
	accepted, rejected := 0, 0
	for size := oncelog.MaxMeterBytes - 8; size <= oncelog.MaxMeterBytes+1; size++ {
		m := oncelog.Meter{Name: "m"}
		// A space follows each topic and the empty Sum.
		for left := size - 1; left > 0; left -= 200 {
			m.Topics = append(m.Topics, strings.Repeat("t", min(left, 200)-1))
		}
		definition, err := meter.Define(&m)
		if err != nil {
			require.ErrorIs(t, err, oncelog.ErrInvalid)
			rejected++
			continue
		}
		_, err = meter.Decode(1, definition)
		require.NoError(t, err, "%d bytes", size)
		accepted++
	}
	require.Positive(t, accepted)
	require.Positive(t, rejected)
}

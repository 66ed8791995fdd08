package wire_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Python's timedelta.total_seconds returns such a number.
func TestAWholeNumberMayHaveAZeroFraction(t *testing.T) {
	t.Parallel()
	var d wire.Decoder
	s, err := wire.DecodeRequest[oncelog.ConsumerSettings](&d, []byte(`{"delay_seconds":86400.0,"lanes":10.00,"after":30.0,"source":"1.0"}`))
	require.NoError(t, err)
	require.Equal(t, oncelog.ConsumerSettings{Delay: 24 * time.Hour, Lanes: 10, After: 30, Source: "1.0"}, s)
	for _, number := range []string{"0.5", "1.01", "1.0e-10", "1.0e0", "-1.0"} {
		_, err := wire.DecodeRequest[oncelog.ConsumerSettings](&d, []byte(`{"delay_seconds":`+number+`}`))
		require.ErrorContains(t, err, "must be a whole number", number)
	}
}

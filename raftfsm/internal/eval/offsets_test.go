package eval

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAZoneFromItsOffsetsHasTheSameClock(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for _, name := range []string{"UTC", "Europe/Berlin", "Australia/Lord_Howe", "Pacific/Apia", "Africa/Casablanca"} {
		zone, err := LoadZone(name)
		require.NoError(t, err)
		offsets := OffsetsOf(zone)
		copied, err := ZoneOf(name, offsets)
		require.NoError(t, err)
		var times []time.Time
		for _, o := range offsets {
			times = append(times, time.Unix(o.From-1, 0), time.Unix(o.From, 0), time.Unix(0, int64(random.Uint64())/100*99))
		}
		for _, at := range times {
			require.Equal(t, offsetAt(at, zone), offsetAt(at, copied), "%s at %v", name, at.UTC())
		}
	}
}

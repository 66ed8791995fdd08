package wire

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestEachDocumentKeepsItsUnitInsideAnother(t *testing.T) {
	t.Parallel()
	at := time.UnixMilli(2000).UTC()
	frame := oncelog.Frame{
		At: at, Stats: oncelog.Stats{Uptime: time.Minute}, Sample: oncelog.Sample{P50: time.Second},
		Consumers: []oncelog.Consumer{{Oldest: at}},
		Cluster: oncelog.Cluster{
			TokenExpires: at, Nodes: []oncelog.Member{{CertificateExpires: at}},
			LostChanges: []oncelog.LostChange{{At: at, Text: "erase"}},
		},
	}
	text, err := Encode(&frame)
	require.NoError(t, err)
	for _, want := range []string{
		`{"at":2000,`, `"token_expires_at":2000`, `"certificate_expires_at":2000`, `"at":2000,"text"`, `"p50":1000`,
		`"uptime_seconds":60`, `"oldest":"1970-01-01T00:00:02Z"`,
	} {
		require.Contains(t, string(text), want)
	}
	decoded, err := Decode[oncelog.Frame](text)
	require.NoError(t, err)
	require.Equal(t, frame.Stats.Uptime, decoded.Stats.Uptime)
	require.Equal(t, frame.Sample, decoded.Sample)
	require.Equal(t, frame.Cluster, decoded.Cluster)
}

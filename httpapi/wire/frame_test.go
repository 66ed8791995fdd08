package wire_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestHistoryAndFrame(t *testing.T) {
	t.Parallel()
	sample := oncelog.Sample{Second: 1766000000, Commit: 48112, Stored: 1012, Duplicates: 14, P50: 3904 * time.Microsecond, P99: 8700 * time.Microsecond, Leader: "n2"}
	at := time.UnixMilli(1766000008020)
	h := oncelog.History{Samples: []oncelog.Sample{sample}, Changes: []oncelog.Change{
		{At: at, What: oncelog.LeaderChanged, From: "n2", To: "n3", Why: oncelog.LeaderEnded, Gap: 20 * time.Millisecond, Term: 8},
		{At: at, What: oncelog.LeaderChanged, From: "n3", To: "n1", Why: oncelog.LeaderHanded, Gap: 400 * time.Microsecond, Term: 9},
		{At: at, What: oncelog.LeaderChanged, From: "n1", To: "n3", Why: oncelog.LeaderNext, Term: 10},
		{At: at, What: oncelog.NodeBack, Name: "n2"},
		{At: at, What: oncelog.NodeLevel, Name: "n2"},
	}}
	text, err := wire.Encode(&h)
	require.NoError(t, err)
	const sampleText = `{"second":1766000000,"commit":48112,"stored":1012,"duplicates":14,"p50":3.9,"p99":8.7,"leader":"n2"}`
	require.JSONEq(t, `{"samples":[`+sampleText+`],"changes":[`+
		`{"at":1766000008020,"what":"leads","from":"n2","to":"n3","why":"ended","gap_ms":20,"term":8},`+
		`{"at":1766000008020,"what":"leads","from":"n3","to":"n1","why":"handed","gap_ms":1,"term":9},`+
		`{"at":1766000008020,"what":"leads","from":"n1","to":"n3","why":"next","term":10},`+
		`{"at":1766000008020,"what":"back","name":"n2","behind":0},`+
		`{"at":1766000008020,"what":"level","name":"n2"}]}`, string(text))
	again, err := wire.Decode[oncelog.History](text)
	require.NoError(t, err)
	require.Len(t, again.Samples, 1)
	require.Equal(t, at.UTC(), again.Changes[0].At)
	copied, err := wire.Encode(&again)
	require.NoError(t, err)
	require.Equal(t, string(text), string(copied), "nothing is lost when it is decoded")

	f := oncelog.Frame{
		At: time.UnixMilli(1766000009000), Node: "n1", Cluster: oncelog.Cluster{Leader: "n3", Health: oncelog.Health{Tone: oncelog.Good}},
		Stats: oncelog.Stats{Unique: 7, Topics: []oncelog.TopicStats{{Topic: "order", Count: 7}}}, TopicCount: 1, Sample: sample, AgreedIndex: 48112, Differ: true,
		Consumers: []oncelog.Consumer{{Name: "mailer", Lag: 7}}, ConsumerCount: 9,
	}
	text, err = wire.Encode(&f)
	require.NoError(t, err)
	cluster, err := wire.Encode(&f.Cluster)
	require.NoError(t, err)
	stats, err := wire.Encode(&f.Stats)
	require.NoError(t, err)
	consumers, err := wire.Encode(f.Consumers)
	require.NoError(t, err)
	require.JSONEq(t, `{"at":1766000009000,"node":"n1","cluster":`+string(cluster)+`,"stats":`+string(stats)+`,"topics":1,"sample":`+sampleText+
		`,"changes":[],"agreed_index":48112,"differences":0,"differ":true,"consumers":`+string(consumers)+`,"consumer_count":9}`, string(text))
	decoded, err := wire.Decode[oncelog.Frame](text)
	require.NoError(t, err)
	require.Equal(t, "n3", decoded.Cluster.Leader)
	require.EqualValues(t, 7, decoded.Stats.Unique)
	copied, err = wire.Encode(&decoded)
	require.NoError(t, err)
	require.Equal(t, string(text), string(copied))

	text, err = wire.Encode(&oncelog.History{})
	require.NoError(t, err)
	require.JSONEq(t, `{"samples":[],"changes":[]}`, string(text))
}

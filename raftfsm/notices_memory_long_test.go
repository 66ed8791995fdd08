//go:build long

package raftfsm

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// docs/notices.md states these bounds. Each event has a row of its own, in which it crosses all 32 thresholds.
func TestTheNoticesOfAnEntryHaveBoundedMemory(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		name, meter, topic, payload string
		mostMiB                     uint64
	}{
		{"ordinary", "tokens", "billing", `{"customer":"cus_NffrFeUfNV2Hib","model":"small","tokens":1200}`, 200},
		{"worst", strings.Repeat("m", 63), strings.Repeat("n", oncelog.MaxNameBytes), `{}`, 700},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := scriptOnDisk(t)
			thresholds := oncelog.Thresholds{Notices: c.topic, Total: []string{"0." + strings.Repeat("9", 40)}}
			for i := range oncelog.MaxThresholds - 1 {
				thresholds.Total = append(thresholds.Total, fmt.Sprint("0.", i+1))
			}
			for i := range uint32(oncelog.MaxMetersWithThresholds) {
				definition, err := meter.Define(&oncelog.Meter{
					Name: fmt.Sprint(c.meter, i), Topics: []string{"u"}, By: []string{"customer"}, Window: "hour",
				})
				require.NoError(t, err)
				s.run(s.operation(NewCreateMeter(definition)), s.operation(NewSetThresholds(i+1, thresholds)))
			}
			b := Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: s.batches + 1, OldestOpen: 1}
			var records []byte
			for i := int64(0); len(records) < 2<<20; i++ {
				records = store.AppendRecord(records, &oncelog.Event{
					Topic: "u", EventID: strconv.FormatInt(i, 36), Source: "s", Timestamp: time.Unix(3600*i, 0), Payload: []byte(c.payload),
				})
				b.Events++
			}

			peak := peakOfHeap(func() { s.run(EncodePublish(b, records)) }) >> 20
			t.Logf("%d events with their rows and notices: %d MiB", b.Events, peak)
			require.EqualValues(t, 5*b.Events, s.store.LastID())
			require.Less(t, peak, c.mostMiB)
		})
	}
}

// scriptOnDisk starts without meters. Unlike other replicas, it doesn't keep its files on the heap.
func scriptOnDisk(t *testing.T) *expiryScript {
	t.Helper()
	s := &expiryScript{replica: &replica{t: t}}
	fail := func(err error) { t.Error(err) }
	var err error
	s.store, err = store.Open(t.TempDir(), store.Options{OnError: fail})
	require.NoError(t, err)
	t.Cleanup(s.close)
	s.fsm, err = New(s.store, fail)
	require.NoError(t, err)
	s.apply(s.h.members(nodeA))
	return s
}

// peakOfHeap returns the most that the live heap has grown during a call.
func peakOfHeap(work func()) uint64 {
	defer debug.SetGCPercent(debug.SetGCPercent(20)) // only a collection updates the metric
	live := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	runtime.GC()
	before := live()
	result := make(chan uint64)
	go func() {
		for peak := before; ; peak = max(peak, live()) {
			select {
			case result <- peak - before:
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	work()
	return <-result
}

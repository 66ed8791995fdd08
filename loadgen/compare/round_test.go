package main

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/loadgen"
)

// memoryLog is a log in memory for one publisher. bend changes its content before it's read.
type memoryLog struct {
	records  []oncelog.Record
	ids      map[oncelog.Key]uint64
	received uint64
	bend     func([]oncelog.Record) []oncelog.Record
	closed   bool
}

func (l *memoryLog) Publish(_ context.Context, e oncelog.Event) (oncelog.Receipt, error) {
	l.received++
	r := oncelog.Receipt{Key: e.Key(), Status: oncelog.Duplicate, ID: l.ids[e.Key()]}
	if r.ID == 0 {
		r.Status, r.ID = oncelog.Stored, uint64(len(l.records)+1)
		l.ids[r.Key] = r.ID
		l.records = append(l.records, oncelog.Record{ID: r.ID, Event: e})
	}
	return r, nil
}

func (*memoryLog) PublishBatch(context.Context, []oncelog.Event) ([]oncelog.Receipt, error) {
	return nil, errors.ErrUnsupported
}

func (*memoryLog) Resent() int64       { return 0 }
func (*memoryLog) ResentEvents() int64 { return 0 }
func (*memoryLog) Refused() int64      { return 0 }

func (l *memoryLog) Readers() []loadgen.Node { return []loadgen.Node{{Name: "memory", Reader: l}} }

func (l *memoryLog) Stats(context.Context, oncelog.Consistency) (oncelog.Stats, error) {
	unique := uint64(len(l.records))
	return oncelog.Stats{Received: l.received, Unique: unique, Duplicates: l.received - unique, Retained: unique}, nil
}

func (l *memoryLog) Events(context.Context, oncelog.Query, oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		for _, r := range l.bend(slices.Clone(l.records)) {
			if !yield(r, nil) {
				return
			}
		}
	}
}

func (*memoryLog) Consume(context.Context, func(int) bool) error { return nil }
func (*memoryLog) PIDs() []int                                   { return nil }

func (l *memoryLog) Close() error {
	l.closed = true
	return nil
}

func TestRoundFindsWhatALogDoesWrong(t *testing.T) {
	t.Parallel()
	cfg := runner{}.config(100, 1, 1)
	cfg.Workload.Duplicates = 0.3
	for name, tc := range map[string]struct {
		bend func([]oncelog.Record) []oncelog.Record
		says string
	}{
		"right":   {func(all []oncelog.Record) []oncelog.Record { return all }, ""},
		"loses":   {func(all []oncelog.Record) []oncelog.Record { return all[:69] }, "memory events: 69 found, 1 lost"},
		"doubles": {func(all []oncelog.Record) []oncelog.Record { return append(all, all[0]) }, "memory events: 70 found, 0 lost, 1 found twice"},
		"alters": {func(all []oncelog.Record) []oncelog.Record {
			all[3].Payload = bytes.ToUpper(all[3].Payload)
			return all
		}, "memory events: 69 found, 0 lost, 0 found twice, 0 with a wrong id, 1 altered"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := &memoryLog{ids: make(map[oncelog.Key]uint64), bend: tc.bend}
			c := system{name: "memory", start: func(context.Context, string, loadgen.Config) (eventLog, error) { return log, nil }}
			dir := t.TempDir()
			r := c.run(t.Context(), dir, 7, cfg)
			require.True(t, log.closed)
			left, err := os.ReadDir(dir)
			require.NoError(t, err)
			if tc.says == "" {
				require.Empty(t, r.Faults)
				require.Empty(t, left)
				return
			}
			require.Contains(t, r.Faults[0], tc.says)
			require.Equal(t, "its data and logs are in "+dir+"/"+left[0].Name(), r.Faults[len(r.Faults)-1])
		})
	}
}

func TestRoundReportsALogThatDoesNotStart(t *testing.T) {
	t.Parallel()
	broken := errors.New("no such luck")
	c := system{name: "broken", start: func(context.Context, string, loadgen.Config) (eventLog, error) { return nil, broken }}
	r := c.run(t.Context(), t.TempDir(), 1, loadgen.DefaultConfig())
	require.False(t, r.valid())
	require.Contains(t, r.String(), "INVALID: no such luck")
}

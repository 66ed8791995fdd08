package eventfile

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func firstPass(text string, o *Options) error {
	pass := FirstPass{Partial: o.KeepGoing, Progress: func(int) {}}
	return pass.Check(context.Background(), io.NewSectionReader(strings.NewReader(text), 0, int64(len(text))), o)
}

// checked returns the error of a file's first pass, or "".
func checked(p Payloads, text string) string {
	p.Topic, p.Source = "usage", "shop"
	if !p.Lines && !p.Rows {
		p.IDs = fieldsOf("id")
	}
	if err := firstPass(text, &Options{Payloads: &p, KeepGoing: p.Lines}); err != nil {
		return err.Error()
	}
	return ""
}

func TestASkippedRowRaisesNoDoubt(t *testing.T) {
	t.Parallel()
	require.NoError(t, firstPass("id,usd\n1,650.25\n,\"1,650.25\"\n", &Options{Payloads: byID(), KeepGoing: true}))
}

func TestDoubtsMentionUnusedTimes(t *testing.T) {
	t.Parallel()
	const table = "id;Datum;Uhrzeit (MEZ);eur\n1;01.07.2026;00:20;3\n"
	require.Empty(t, checked(Payloads{}, table))
	require.Contains(t, checked(Payloads{}, table+"2;;;0,10\n"), "add --timestamp-from Datum --timestamp-from 'Uhrzeit (MEZ)'\n")
	require.NotContains(t, checked(Payloads{Timestamp: time.Now()}, table+"2;;;0,10\n"), "--timestamp-from")
}

func TestWhichTimestampsAreImplied(t *testing.T) {
	t.Parallel()
	for text, isImplied := range map[string]bool{
		"id,timestamp\n1,2026-11-02\n":            true,
		"id,Timestamp\n1,Nov 2 2026\n":            true,
		`{"id":1,"timestamp":1793577600}`:         true,
		`{"id":1,"timestamp":12.5}`:               false,
		`{"id":1,"timestamp":"soon"}`:             false,
		`{"id":1,"a":{"timestamp":"2026-11-02"}}`: false,
	} {
		v, err := NewBatches(strings.NewReader(text), Options{Payloads: byID()}).value()
		require.NoError(t, err, text)
		assert.Equal(t, isImplied, v.Events[0].Timestamp.Equal(time.Date(2026, 11, 2, 0, 0, 0, 0, time.UTC)), text)
		assert.Equal(t, !isImplied, v.LacksTime, text)
	}
}

// The test isn't parallel, because it measures memory.
func TestAFirstPassKeepsNoRowsAndCanBeCanceled(t *testing.T) {
	testenv.Slow(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var heap []uint64
	pass := FirstPass{Progress: func(events int) {
		if events%50_000 != 0 {
			return
		}
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		if heap = append(heap, m.HeapAlloc); len(heap) == 2 {
			cancel()
		}
	}}
	p := &Payloads{Topic: "t", Source: "s", Rows: true}
	table := "timestamp;customer;eur\n" + strings.Repeat("14.11.2026 10:00; acme;0,10 €\n", 150_000)
	file := io.NewSectionReader(strings.NewReader(table), 0, int64(len(table)))
	require.ErrorIs(t, pass.Check(ctx, file, &Options{Payloads: p}), context.Canceled)
	require.Len(t, heap, 2, "the pass ends once it's canceled")
	require.Less(t, heap[1], heap[0]+400_000, "fewer than eight bytes per row")
}

func TestTheOrderOfAFileDependsOnAllItsRows(t *testing.T) {
	t.Parallel()
	// Only the first row is a day ahead.
	table := "day,usd\n2026-11-02,1\n" + strings.Repeat("2026-11-01,1\n", 2*trendRows)
	require.Contains(t, checked(Payloads{Rows: true}, table), "--any-order")

	table += "2026-11-02,1\n2026-11-03,1\n"
	o := Options{Payloads: &Payloads{Topic: "t", Source: "s", Rows: true}}
	require.NoError(t, firstPass(table, &o))
	b := NewBatches(strings.NewReader(table), o)
	go b.Run(t.Context())
	for {
		if _, err := b.Next(t.Context()); err != nil {
			require.ErrorIs(t, err, io.EOF)
			return
		}
	}
}

func TestAPipeHoldsItsFirstRowsUntilTheyShowTheirOrder(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		step, rows int
		says       string
	}{{-1, trendRows, "--any-order"}, {1, 3, ""}} {
		synctest.Test(t, func(t *testing.T) {
			pipe, source := io.Pipe()
			defer func() { require.NoError(t, source.Close()) }()
			go func() {
				_, _ = io.WriteString(source, "timestamp,usd\n")
				for i := range c.rows {
					_, _ = fmt.Fprintf(source, "%d,1\n", 1793577600+c.step*i)
					time.Sleep(10 * time.Millisecond)
				}
			}()
			b := NewBatches(pipe, Options{Payloads: &Payloads{Topic: "t", Source: "s", Rows: true}})
			go b.Run(t.Context())
			got, err := b.Next(t.Context()) // If this waits for the pipe's end, synctest reports a deadlock.
			time.Sleep(time.Second)
			if c.says == "" {
				require.NoError(t, err)
				require.Len(t, got.Events, c.rows)
				return
			}
			require.ErrorContains(t, err, c.says)
			require.Empty(t, got.Events)
		})
	}
}

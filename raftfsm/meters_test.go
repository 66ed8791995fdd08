package raftfsm

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The definition is written out, because Define would take the offsets from this machine.
const pinnedMeter = `{"name":"tokens","topics":["usage*"],"where":["status<400","tags[]!=test"],"sum":"tokens",` +
	`"by":["user.org","plan"],"window":"day","zone":"Nowhere/Else","offsets":[{"from":-9300000000,"seconds":3600},` +
	`{"from":1774746000,"seconds":7200}]}`

// Every node computes a meter's rows, so any change to their bytes, or to the meaning of an event, would
// make two versions differ. Don't update the golden file: make the change a new kind of command.
func TestTheFormatOfMetersNeverChanges(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	r.apply(h.members(nodeA), h.command(EncodeOperations(operationsOf(nodeA, 1, 1, 1, NewCreateMeter([]byte(pinnedMeter))))))
	var got strings.Builder
	most, _ := eval.ParseAmount([]byte("1e3"))
	for i, payload := range []string{
		`{"status":200,"user":{"org":"acme"},"plan":"pro","tokens":0.10}`,
		`{"status":"200","user.org":"\u0061cme","plan":"pro","tokens":"9.999e2"}`,
		`{"status":200,"user":{"org":"acme"},"plan":"pro","tokens":1e-40}`,
		`{"status":200,"user":{"org":"acme"},"plan":"pro","tokens":-9999999999999999999999999999999999999999}`,
		`{"status":200,"user":{"org":"acme"},"plan":"pro","tokens":-9999999999999999999999999999999999999999}`,
		`{"status":200,"user":{"org":5.0},"plan":null,"tokens":"five"}`,
		`{"status":200,"user":{"org":"Bäckerei"},"plan":["a"],"tokens":1,"tags":["eu"]}`,
		`{"status":200,"user":{"org":"acme"},"plan":"pro","tokens":1,"tags":["eu","test"]}`,
		`{"status":500,"user":{"org":"acme"},"plan":"pro","tokens":1}`,
	} {
		at := time.Date(2026, 3, 29, 21, 59, 55+i, 0, time.UTC) // from the sixth event on, it's the next day
		e := oncelog.Event{Topic: "usage", EventID: fmt.Sprint(i), Timestamp: at, Source: "api", Payload: json.RawMessage(payload)}
		b := Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: uint64(i + 2), OldestOpen: 1, Events: 1}
		if i < 3 {
			b.Limits = b.Limits.Append([]meter.Limit{{Meter: 1, Most: most}})
		}
		command := EncodePublish(b, store.AppendRecord(nil, &e))
		if i == 0 {
			fmt.Fprintf(&got, "command %x\n", command)
		}
		o := r.apply(h.command(command)).Outcomes[0]
		fmt.Fprintf(&got, "id %d, refusal %v, totals %q\n", o.ID, o.Refusal, o.Totals)
	}
	m := r.store.Meters()[0]
	fmt.Fprintf(&got, "%s\ncounts %x\n", strings.Join(meterRows(t, r.store, m.Meter, oncelog.MeterQuery{}), "\n"), m.Counts.Encode())
	fmt.Fprintf(&got, "digest %x\n", r.store.State().Digest)
	want, err := os.ReadFile("testdata/meters.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}

func TestThereAreAtMostSixteenMeters(t *testing.T) {
	t.Parallel()
	m, err := decodeMachine(nil)
	require.NoError(t, err)
	create := func(name string) error {
		_, _, err := m.operate([]Operation{NewCreateMeter([]byte(strings.Replace(pinnedMeter, "tokens", name, 1)))}, nil)
		return err
	}
	for i := range oncelog.MaxMeters {
		require.NoError(t, create(fmt.Sprint(i)))
	}
	require.ErrorIs(t, create("another"), ErrTooManyMeters)
	require.NoError(t, create("0"), "the same meter exists")
	_, _, err = m.operate([]Operation{NewRemoveMeter(16)}, nil)
	require.NoError(t, err)
	require.NoError(t, create("another"))
	require.Equal(t, uint32(17), m.meters.Named("another").Number, "no number is reused")
}

func TestLimitsNeedTheirKindAndOneEntryPerEvent(t *testing.T) {
	t.Parallel()
	b := batchOf(nodeA, 1, 1, 1, event("t", "x", "{}"))
	b.Limits = meter.Limits{}.Append([]meter.Limit{{Meter: 1}})
	command := EncodePublish(b, b.Records)
	c, err := Decode(command)
	require.NoError(t, err)
	require.Equal(t, []any{KindMeters, b.Limits}, []any{c.Kind, c.Batches[0].Limits})
	command[1] = byte(KindErasures)
	seal(command)
	_, err = Decode(command)
	require.ErrorIs(t, err, ErrBadCommand)
	for _, limits := range []meter.Limits{b.Limits[:len(b.Limits)-1], b.Limits.Append(nil), {9}, {1, 0, 0, 0, 1, 1, 'x'}} {
		b.Limits = limits
		_, err = Decode(EncodePublish(b, b.Records))
		require.ErrorIs(t, err, ErrBadCommand, "%v", limits)
	}
}

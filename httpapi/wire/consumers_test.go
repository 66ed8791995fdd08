package wire_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestConsumerText(t *testing.T) {
	t.Parallel()
	c := oncelog.Consumer{
		Name: "mailer", Done: 54000, Lag: 583, Oldest: time.Date(2025, 12, 19, 7, 44, 40, 185e6, time.UTC), Dead: 2,
		ConsumerSettings: oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order"}, Key: "event_id", Lanes: 16, Lease: 30 * time.Second, MaxAttempts: 5},
		Claims:           []oncelog.ConsumerClaim{{Claim: 912, Member: "host-1.7c1f", Lanes: []int{0, 3}, Through: 54200, Left: 21400 * time.Millisecond}},
		Failing:          1, Asked: time.Date(2025, 12, 19, 7, 45, 0, 0, time.UTC), Selection: "5c", Origin: "6b0e",
		LastDone: time.Date(2025, 12, 19, 7, 44, 58, 0, time.UTC),
		NextDue:  time.Date(2025, 12, 20, 7, 0, 0, 0, time.UTC), PausedAt: time.Date(2025, 12, 19, 7, 45, 0, 0, time.UTC), LagIsPartial: true,
		Failures: []oncelog.FailingEvent{{
			ID: 7, Topic: "order", EventID: "A1", Attempts: 9, Reason: "away", FailedAt: time.Date(2025, 12, 19, 7, 45, 0, 0, time.UTC), Left: 32 * time.Second,
		}},
	}
	const head = `{"name":"mailer","topics":["order"],"key":"event_id","lanes":16,"lease_seconds":30,"max_attempts":5,` +
		`"done":54000,"lag":583,"oldest":"2025-12-19T07:44:40.185Z","dead":2`
	text, err := wire.Encode(wire.WithClaims(c))
	require.NoError(t, err)
	require.JSONEq(t, head+`,"claims":[{"claim":912,"member":"host-1.7c1f","lanes":[0,3],"through":54200,"seconds_left":21.4}],
		"failing":1,"failures":[{"id":7,"topic":"order","event_id":"A1","attempts":9,"reason":"away","failed_at":"2025-12-19T07:45:00Z","seconds_left":32}],
		"asked_at":"2025-12-19T07:45:00Z","last_done_at":"2025-12-19T07:44:58Z","next_due_at":"2025-12-20T07:00:00Z","paused_at":"2025-12-19T07:45:00Z","lag_is_partial":true,"selection":"5c","origin":"6b0e"}`, string(text))
	got, err := wire.Decode[oncelog.Consumer](text)
	require.NoError(t, err)
	require.Equal(t, c, got)

	text, err = wire.Encode([]oncelog.Consumer{c})
	require.NoError(t, err)
	require.JSONEq(t, "["+head+`,"failing":1,"asked_at":"2025-12-19T07:45:00Z","last_done_at":"2025-12-19T07:44:58Z","next_due_at":"2025-12-20T07:00:00Z","paused_at":"2025-12-19T07:45:00Z","lag_is_partial":true,"selection":"5c","origin":"6b0e"}]`, string(text))
	list, err := wire.Decode[[]oncelog.Consumer](text)
	require.NoError(t, err)
	c.Claims, c.Failures = nil, nil
	require.Equal(t, []oncelog.Consumer{c}, list)

	text, err = wire.Encode(wire.WithClaims(oncelog.Consumer{Name: "idle", Blocked: "dead letters"}))
	require.NoError(t, err)
	require.Contains(t, string(text), `{"name":"idle","topics":["*"],`)
	require.Contains(t, string(text), `"oldest":null,"dead":0,"blocked":"dead letters","claims":[],`)
}

func TestConsumerRequests(t *testing.T) {
	t.Parallel()
	var d wire.Decoder
	for want, s := range map[string]oncelog.ConsumerSettings{
		`{}`:               {},
		`{"after":"last"}`: {After: oncelog.Newest},
		`{"topics":["order","pay*"],"source":"shop","key":"/payload/customer_id","lanes":16,"after":7,"lease_seconds":30,"max_attempts":5}`: {
			Topics: oncelog.TopicPatterns{"order", "pay*"}, Source: "shop", Key: "/payload/customer_id", Lanes: 16, After: 7, Lease: 30 * time.Second, MaxAttempts: 5,
		},
	} {
		text, err := wire.Encode(&s)
		require.NoError(t, err)
		require.Equal(t, want, string(text))
		got, err := wire.DecodeRequest[oncelog.ConsumerSettings](&d, text)
		require.NoError(t, err)
		require.Equal(t, s, got)
	}
	for want, after := range map[string]uint64{`{"after":0}`: 0, `{"after":40000}`: 40000, `{"after":"last"}`: oncelog.Newest} {
		text, err := wire.Encode(wire.SeekTo(after))
		require.NoError(t, err)
		require.Equal(t, want, string(text))
		got, err := wire.DecodeRequest[wire.Seek](&d, text)
		require.NoError(t, err)
		require.EqualValues(t, after, *got.After)
	}
	atOnce, later := time.Duration(0), time.Minute
	for want, a := range map[string]wire.Ack{
		`{"claim":912}`:                 {Claim: 912},
		`{"claim":912,"through":54200}`: {Claim: 912, Through: 54200},
		`{"claim":912,"release":true}`:  {Claim: 912, Release: true},
		`{"claim":912,"events":[54107,54113],"failed":[{"id":54120,"reason":"timeout","retry_seconds":60},{"id":54121,"retry_seconds":0},{"id":54122,"give_up":true}]}`: {
			Claim: 912, Events: []uint64{54107, 54113},
			Failed: []wire.Failure{{ID: 54120, Reason: "timeout", Retry: &later}, {ID: 54121, Retry: &atOnce}, {ID: 54122, GiveUp: true}},
		},
	} {
		text, err := wire.Encode(&a)
		require.NoError(t, err)
		require.Equal(t, want, string(text))
		got, err := wire.DecodeRequest[wire.Ack](&d, text)
		require.NoError(t, err)
		require.Equal(t, a, got)

		r := wire.ClaimRequest{Member: "host-1.7c1f", Limit: 100, Wait: 20 * time.Second, Ack: &a}
		text, err = wire.Encode(&r)
		require.NoError(t, err)
		require.Equal(t, `{"member":"host-1.7c1f","limit":100,"wait":20,"ack":`+want+`}`, string(text))
		claim, err := wire.DecodeRequest[wire.ClaimRequest](&d, text)
		require.NoError(t, err)
		require.Equal(t, r, claim)
	}
	text, err := wire.Encode(&wire.ClaimRequest{Member: "m", Wait: wire.WholeSeconds(time.Millisecond)})
	require.NoError(t, err)
	require.JSONEq(t, `{"member":"m","wait":1}`, string(text))
}

// TestInvalidConsumerRequests has an invalid request of each kind, with the pointers of its errors.
func TestInvalidConsumerRequests(t *testing.T) {
	t.Parallel()
	var d wire.Decoder
	settings := func(text string) error {
		_, err := wire.DecodeRequest[oncelog.ConsumerSettings](&d, []byte(text))
		return err
	}
	seek := func(text string) error { _, err := wire.DecodeRequest[wire.Seek](&d, []byte(text)); return err }
	claim := func(text string) error { _, err := wire.DecodeRequest[wire.ClaimRequest](&d, []byte(text)); return err }
	ack := func(text string) error { _, err := wire.DecodeRequest[wire.Ack](&d, []byte(text)); return err }
	for _, c := range []struct {
		decode     func(string) error
		text, want string
	}{
		{settings, `[]`, ""},
		{settings, `{"lanes":0,"lease_seconds":0,"max_attempts":-1,"topics":"a","a/b":1}`, "/lanes /lease_seconds /max_attempts /topics /a~1b"},
		{settings, `{"lanes":257,"lease_seconds":3601,"max_attempts":101,"key":7,"source":""}`, "/lanes /lease_seconds /max_attempts /key /source"},
		{settings, `{"topics":[]}`, "/topics"},
		{settings, `{"topics":["a",""],"key":"payload"}`, "/topics/1 /key"},
		{settings, `{"after":"first"}`, "/after"},
		{settings, `{"after":-1}`, "/after"},
		{settings, `{"after":18446744073709551615}`, "/after"},
		{settings, `{"after":null,"lanes":null}`, "/after /lanes"},
		{seek, `{}`, "/after"},
		{seek, `{"after":1,"to":2}`, "/to"},
		{claim, `{}`, "/member"},
		{claim, `{"member":"","limit":0,"wait":31,"acks":{}}`, "/member /limit /wait /acks"},
		{claim, `{"member":"m","limit":1001,"wait":0.5}`, "/limit /wait"},
		{claim, `{"member":"m","ack":{}}`, "/ack/claim"},
		{claim, `{"member":"m","ack":7}`, "/ack"},
		{claim, `{"member":"m","ack":{"claim":1,"failed":[{"id":2},{"id":0,"x":1}]}}`, "/ack/failed/1/id /ack/failed/1/x"},
		{ack, `{"claim":0}`, "/claim"},
		{ack, `{"claim":1,"events":[1,"2"],"failed":{},"release":1}`, "/events/1 /failed /release"},
		{ack, `{"claim":1,"failed":[{"id":1,"retry_seconds":86401},{}]}`, "/failed/0/retry_seconds"},
		{ack, `{"claim":1,"failed":[{"id":1,"reason":"` + strings.Repeat("x", 256) + `"},{}]}`, "/failed/0/reason /failed/1/id"},
	} {
		var invalid *oncelog.ValidationError
		require.ErrorAs(t, c.decode(c.text), &invalid, c.text)
		var pointers []string
		for _, f := range invalid.Fields {
			pointers = append(pointers, f.Pointer)
		}
		require.Equal(t, c.want, strings.Join(pointers, " "), c.text)
	}
	var many *oncelog.ValidationError
	require.ErrorAs(t, ack(`{"claim":1,"events":[`+strings.Repeat(`0,`, 500)+`0]}`), &many)
	require.Len(t, many.Fields, wire.MaxFaults+1)
	require.ErrorIs(t, ack(`{"claim":1,"claim":2}`), wire.ErrNotJSON)
	require.ErrorContains(t, ack(`{"claim":`+strings.Repeat("[", 20_000)), "not a valid acknowledgment: nests deeper than")
}

func TestClaimedText(t *testing.T) {
	t.Parallel()
	r := record(54106)
	claimed := wire.Claimed{
		Claim: 912, Lease: 30 * time.Second, Through: 54200, Log: "c81d", Last: 41200,
		Events: []oncelog.Delivery{{Record: r, Lane: 3, Attempt: 1, Claim: 912, Log: "c81d", Last: 41200}},
	}
	text := wire.AppendClaimed(nil, &claimed)
	stored := string(wire.AppendRecord(nil, &r))
	require.Equal(t, `{"claim":912,"lease_seconds":30,"through":54200,"events":[`+strings.TrimSuffix(stored, "}")+`,"lane":3,"attempt":1}],"log":"c81d","last_id":41200}`, string(text))
	var d wire.Decoder
	got, err := d.Claimed(text)
	require.NoError(t, err)
	require.Equal(t, claimed, got)

	for want, nothing := range map[string]wire.Claimed{
		`{"claim":0,"events":[]}`:                          {},
		`{"claim":0,"blocked":"dead letters","events":[]}`: {Blocked: "dead letters"},
	} {
		text := wire.AppendClaimed(nil, &nothing)
		require.Equal(t, want, string(text))
		got, err := d.Claimed(text)
		require.NoError(t, err)
		require.Equal(t, nothing, got)
	}
	for _, text := range []string{`{}x`, `{"claim":1,"events":[]}`, `{"claim":1,"events":[{"id":1}]}`, `{"claim":-1}`} {
		_, err := d.Claimed([]byte(text))
		require.Error(t, err, text)
	}

	acked := wire.Acked{Claim: 912, Left: 12, Lease: 30 * time.Second}
	text, err = wire.Encode(&acked)
	require.NoError(t, err)
	require.Equal(t, `{"claim":912,"left":12,"lease_seconds":30}`, string(text))
	gotAcked, err := wire.Decode[wire.Acked](text)
	require.NoError(t, err)
	require.Equal(t, acked, gotAcked)
}

func TestDeadLetterText(t *testing.T) {
	t.Parallel()
	letters := []oncelog.DeadLetter{
		{Record: record(3), Attempts: 5, Reason: "timeout", GivenUpAt: time.Date(2025, 12, 19, 8, 0, 0, 0, time.UTC)},
		{Record: oncelog.Record{ID: 9}, Attempts: 1, GivenUpAt: time.Date(2025, 12, 19, 8, 0, 0, 0, time.UTC)},
	}
	text := wire.AppendDeadLetter([]byte("["), &letters[0])
	text = append(wire.AppendDeadLetter(append(text, ','), &letters[1]), ']')
	require.Contains(t, string(text), `,"attempts":5,"reason":"timeout","given_up_at":"2025-12-19T08:00:00Z"},{"id":9,"attempts":1,`)
	var d wire.Decoder
	got, err := d.DeadLetters(text)
	require.NoError(t, err)
	require.Equal(t, letters, got)
}

func TestProblemsOfConsumers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err    error
		status int
		code   wire.Code
	}{
		{oncelog.ErrClaimLost, 409, "claim_lost"}, {oncelog.ErrFixed, 409, "fixed"}, {oncelog.ErrNotReady, 503, "not_ready"},
	} {
		p := wire.ProblemOf(fmt.Errorf("in the test: %w", c.err))
		require.Equal(t, c.status, p.Status)
		require.Equal(t, c.code, p.Code)
		require.Equal(t, c.status == 503, p.Retryable)
		got, err := wire.DecodeProblem(wire.AppendProblem(nil, &p))
		require.NoError(t, err)
		require.ErrorIs(t, got, c.err)
	}
	require.ErrorIs(t, &wire.Problem{Code: wire.CodeNotReady}, oncelog.ErrUnavailable, "as of a node that has no leader")
}

func BenchmarkAppendClaimed100(b *testing.B) {
	c := wire.Claimed{Claim: 1, Lease: time.Second, Events: make([]oncelog.Delivery, 100)}
	for i := range c.Events {
		c.Events[i].Record = record(i)
	}
	var text []byte
	b.ReportAllocs()
	for b.Loop() {
		text = wire.AppendClaimed(text[:0], &c)
	}
	perSecond(b, 100)
}

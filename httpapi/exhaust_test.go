package httpapi_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// About 30 KB are enough for 32 MB of JSON. This test doesn't run in parallel with others, because
// it measures all allocations.
func TestSmallRequestsTakeLittleMemory(t *testing.T) {
	testenv.Slow(t)
	const settings, events = 12 << 20, 130 << 20
	many := func(before, element, after string, n int) string {
		return before + strings.Repeat(element+",", n) + element + after
	}
	for _, c := range []struct {
		method, path, body, header string
		status, most               int
	}{
		{"POST", "/consumers/a/ack", many(`{"claim":1,"failed":[`, "{}", "]}", 10e6), asJSON, 413, settings},
		{"POST", "/consumers/a/ack", many(`{"claim":1,"failed":[`, "{}", "]}", 600e3), asJSON, 422, settings},
		{"POST", "/consumers/a/claim", many(`{"member":"m","ack":{"claim":1,"events":[`, "1", "]}}", 1e6), asJSON, 422, settings},
		{"PUT", "/consumers/a", many(`{"topics":[`, `""`, "]}", 600e3), asJSON, 422, settings},
		{"POST", "/consumers/a/seek", "{" + manyFields(100e3) + "}", asJSON, 422, settings},
		{"PUT", "/retention", "{" + manyFields(100e3) + "}", asJSON, 422, settings},
		{"POST", "/cluster/leave", "{" + manyFields(100e3) + "}", asJSON, 422, settings},
		{"POST", "/cluster/transfer-leadership", strings.Repeat(" ", 30e6), asJSON, 413, settings},
		{"POST", "/publish/batch", many("[", "{}", "]", 10e6), asJSON, 422, events},
		{"POST", "/publish/batch", many("[", "{}", "]", 10e6), asCloudEvents, 422, events},
		{"POST", "/publish", `{"payload":` + many("[", "[]", "]", 10e6), asJSON, 413, events},
	} {
		var body bytes.Buffer
		packed := gzip.NewWriter(&body)
		_, err := packed.Write([]byte(c.body))
		require.NoError(t, err)
		require.NoError(t, packed.Close())
		r := httptest.NewRequestWithContext(t.Context(), c.method, c.path, &body)
		r.Header = http.Header{"Content-Encoding": {"gzip"}, "Content-Type": {strings.TrimPrefix(c.header, "Content-Type: ")}}
		s, w := newServer(t, new(fakeLog)), httptest.NewRecorder()
		before := allocated()
		s.Handler().ServeHTTP(w, r)
		took := allocated() - before
		require.Equal(t, c.status, w.Code, "%s %s: %s", c.method, c.path, w.Body)
		require.Less(t, took, uint64(c.most), "%s %s %.40s", c.method, c.path, c.body)
	}
}

const asJSON = "Content-Type: application/json"

// allocated returns how many bytes were allocated so far, including memory that was freed again.
func allocated() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

// manyFields returns n members of an object.
func manyFields(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `"%x":0,`, i)
	}
	return b.String() + `"x":0`
}

// The longest useful body has a reason of 255 escaped characters for each event of a claim.
func TestTheLongestAckIsAccepted(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	require.Equal(t, http.StatusCreated, call(t, log, "PUT", "/consumers/a", "{}", asJSON).Code)
	ack := wire.Ack{Claim: 1}
	for i := range uint64(oncelog.MaxClaimEvents) {
		pause := oncelog.MaxRetryPause
		ack.Events = append(ack.Events, 1e18+i)
		ack.Failed = append(ack.Failed, wire.Failure{ID: 1e18 + i, Reason: strings.Repeat("\x1b", oncelog.MaxReasonBytes), Retry: &pause, GiveUp: true})
	}
	body, err := wire.Encode(&ack)
	require.NoError(t, err)
	require.Greater(t, len(body), 1_600_000)
	w := call(t, log, "POST", "/consumers/a/ack", string(body), asJSON)
	require.Equal(t, http.StatusConflict, w.Code, w.Body) // this claim doesn't exist
}

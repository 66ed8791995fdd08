package erase

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

func TestMain(m *testing.M) { clitest.Main(m) }

func TestEraseContinuesWithSmallerRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var got []uint64
		hasQuorum, largest := true, 0
		log := clitest.ClientOfHandler(t, func(w http.ResponseWriter, r *http.Request) {
			var e struct{ IDs []uint64 }
			if r.Method == http.MethodPost {
				_ = json.NewDecoder(r.Body).Decode(&e) // a failure shows in got
			}
			isBusy := len(got) < 5000
			if !hasQuorum || isBusy && len(e.IDs) > 3000 {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusServiceUnavailable)
				_, _ = fmt.Fprint(w, `{"status":503,"code":"unavailable"}`)
				return
			}
			got = append(got, e.IDs...)
			largest = max(largest, len(e.IDs))
			_, _ = fmt.Fprintf(w, `{"erased":%d}`, len(e.IDs))
		})
		var e oncelog.Erasure
		for i := range uint64(40_001) {
			e.IDs = append(e.IDs, i+1)
		}
		c := &console.Console{Err: io.Discard}
		erased, err := eraseAll(t.Context(), c, log, e, 10*time.Second)
		require.NoError(t, err)
		require.Equal(t, e.IDs, got)
		require.EqualValues(t, 40_001, erased.Count)
		require.Equal(t, oncelog.MaxErasureIDs, largest, "the requests grow again")

		hasQuorum = false
		begun := time.Now()
		_, err = eraseAll(t.Context(), c, log, e, 10*time.Second)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.LessOrEqual(t, time.Since(begun), 20*time.Second)
	})
}

func TestEraseDoesNotTakeOtherErrorsForSlowness(t *testing.T) {
	t.Parallel()
	for status, code := range map[int]string{429: "rate_limited", 500: "internal", 503: "not_ready", 507: "disk_full"} {
		synctest.Test(t, func(t *testing.T) {
			log := clitest.ClientOfHandler(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodPost {
					_, _ = fmt.Fprint(w, `{}`)
					return
				}
				w.WriteHeader(status)
				_, _ = fmt.Fprintf(w, `{"status":%d,"code":%q,"detail":"the real reason"}`, status, code)
			})
			var said strings.Builder
			e := oncelog.Erasure{IDs: []uint64{1, 2}}
			_, err := eraseAll(t.Context(), &console.Console{Err: &said}, log, e, 10*time.Second)
			require.ErrorContains(t, err, "the real reason")
			require.Empty(t, said.String(), code)
		})
	}
}

func TestEraseShowsTheProgressOfItsSearch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := clitest.ClientOfHandler(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/events" {
				return
			}
			time.Sleep(cli.ProgressInterval)
			_, _ = fmt.Fprintln(w, `[{"id":7000,"topic":"a","event_id":"1","source":"test","payload":{},`+
				`"timestamp":"2026-01-01T00:00:00Z","processed_at":"2026-01-01T00:00:00Z"}]`)
		})
		var said strings.Builder
		c := &console.Console{Out: io.Discard, Err: &said}
		o := eraseOptions{Selection: Selection{Selects: true}}
		require.NoError(t, o.preview(o.StartWarning(t.Context(), c), c, log))
		require.Contains(t, said.String(), "found 1 event up to position 7,000")
	})
}

func TestEraseRejectsDoubtfulRanges(t *testing.T) {
	for _, arg := range []string{"3-", "-3", "0-3", "4-3", "1-2-3", "1-18446744073709551615"} {
		require.Error(t, new(eraseOptions).complete([]string{arg}, func(string) bool { return false }), arg)
	}
}

package client

import (
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
)

type silentTransport struct{}

func (silentTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestTheEventsOfAllCallersAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, err := New([]string{"x"}, WithHTTPClient(&http.Client{Transport: silentTransport{}}))
		require.NoError(t, err)
		const room, calls = 1 << 20, 3 << 10
		c.joiner.memory = semaphore.NewWeighted(room) // instead of 64 MiB, which take long
		payload := []byte(`{"x":"` + strings.Repeat("x", 1<<10) + `"}`)
		var wg sync.WaitGroup
		for i := range calls {
			if i == 1 {
				synctest.Wait() // the first event is in progress, and the others wait
			}
			wg.Go(func() {
				_, err := c.Publish(t.Context(), oncelog.Event{
					Topic: "order", EventID: strconv.Itoa(i), Source: "test", Timestamp: time.Unix(1, 0), Payload: payload,
				})
				require.Error(t, err)
			})
		}
		synctest.Wait()
		size := 0
		c.joiner.mu.Lock()
		for _, b := range c.joiner.waiting {
			size += b.bytes
		}
		c.joiner.mu.Unlock()
		require.Greater(t, size, room*8/10)
		require.LessOrEqual(t, size, room)
		wg.Wait()
	})
}

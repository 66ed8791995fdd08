//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// The Collector's default batch with a resource of 4 kB is a request of less than 1 MB, whose events
// exceed a batch. Its records have no ids. The leader dies while it stores the parts, and the shipper
// retries at another node.
func TestAShipmentInPartsIsStoredOnceThroughALeadersDeath(t *testing.T) {
	t.Parallel()
	const records = 8192
	ctx := t.Context()
	c := rig.Processes(t)
	body := `{"resourceLogs":[{"resource":{"attributes":[{"key":"` + strings.Repeat("x", 4200) + `"}]},` +
		`"scopeLogs":[{"logRecords":[` +
		strings.Repeat(`{"timeUnixNano":"1766126176000000001"},`, records-1) + `{}]}]}]}`

	// If the leader is faster than the test, it has stored everything, and the test tries again.
	for round := uint64(0); ; round++ {
		require.Less(t, round, uint64(5), "the leader never died between two parts")
		path, before := fmt.Sprint("/v1/logs?topic=round", round), round*records
		leader, err := c.Leader(ctx)
		require.NoError(t, err)
		sent := make(chan error, 1)
		go func() { sent <- ship(ctx, leader.URL()+path, body) }()
		for _, err := range leader.Client().Follow(ctx, oncelog.Query{After: before}) {
			require.NoError(t, err)
			break
		}
		require.NoError(t, leader.Kill())
		t.Logf("the first attempt: %v", <-sent)

		next, err := c.Leader(ctx)
		require.NoError(t, err)
		stats, err := c.WaitCaughtUp(ctx)
		require.NoError(t, err)
		stored := stats[0].Unique - before
		t.Logf("%d of %d records were stored when the leader died", stored, records)
		require.NoError(t, c.Await(ctx, "the retry", func(ctx context.Context) error {
			return ship(ctx, next.URL()+path, body)
		}))
		stats, err = c.WaitCaughtUp(ctx)
		require.NoError(t, err)
		require.Equal(t, before+records, stats[0].Unique)
		require.GreaterOrEqual(t, stats[0].Duplicates, stored)
		if stored < records {
			return
		}
		require.NoError(t, leader.Start())
	}
}

// ship sends a request with OTLP's JSON.
func ship(ctx context.Context, url, body string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		err = errors.New(res.Status)
	}
	return errors.Join(err, res.Body.Close())
}

// Package shipmenttest helps to test the protocols of log shippers.
package shipmenttest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/shipment"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Now is the node's time in [Ship].
var Now = time.Date(2026, 12, 25, 12, 0, 0, 0, time.UTC)

// Ship decodes a request, and returns the events that a log would get. It requires that they are
// valid, that they share no memory with the request, and that an error is the sender's fault.
func Ship(
	t *testing.T, source string, body []byte, decode shipment.Decoder,
) ([]oncelog.Event, []shipment.Result, error) {
	t.Helper()
	body = slices.Clone(body)
	options := shipment.Options{Source: source, Now: Now, Reserve: func(int) error { return nil }}
	s, err := shipment.Read(options, body, decode)
	if err != nil {
		require.True(t, errors.Is(err, shipment.ErrMalformed) || errors.Is(err, oncelog.ErrTooLarge), "%v", err)
		return nil, nil, err
	}
	if !s.InParts() {
		clear(body) // as the next request does
	}
	var events []oncelog.Event
	publish := func(_ context.Context, all []oncelog.Event) (receipts []oncelog.Receipt, _ error) {
		for _, e := range all {
			checked, err := wire.Checked(e)
			require.NoError(t, err)
			require.Equal(t, checked, e)
			events = append(events, e)
			receipts = append(receipts, oncelog.Receipt{Key: e.Key(), Status: oncelog.Stored})
		}
		return receipts, nil
	}
	require.NoError(t, s.Publish(t.Context(), publish))
	return events, s.Results, nil
}

//go:build long

package packages

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// holderName matches the only random part of these requests.
var holderName = regexp.MustCompile(`"holder":"[^"]*"`)

// The test pins the request that each call sends, because nodes of other versions depend on it. After an intended change,
// set UPDATE_GOLDEN=1, and read the diff in testdata.
func TestTheBytesOfRequests(t *testing.T) {
	each(t, func(s *scene) {
		s.front.set(respond(http.StatusUnprocessableEntity, `{"status":422,"code":"invalid_event","detail":"only recorded"}`))
		at, acme := moment("2030-02-01T09:00:00Z"), []string{"customer=acme"}
		payload := obj{"customer": "acme", "usd": exact("5")}
		event := with{"event_id": "e1", "timestamp": at, "source": "shop", "limits": obj{"wallet": 0}}
		s.log.call("publish", "usage", payload, event)
		s.log.call("publish_batch", []obj{{"topic": "usage", "payload": payload, "event_id": "e1", "timestamp": at, "source": "shop"}})
		s.log.call("hold", "usage", payload, event)
		s.log.call("refund", "usage", "e1", with{"to": "back", "dry_run": true})
		s.log.call("create_meter", "tokens", with{
			"topics": "usage", "sum": "usd", "by": "customer", "where": acme, "window": "day", "zone": "UTC", "keep": "30d",
			"also": obj{"max": []string{"usd"}},
		})
		s.log.call("create_meter", "wallet", with{"topics": "usage", "sum": "usd", "grants": "grant", "after": 0})
		s.log.call("meter", "tokens")
		s.log.call("set_thresholds", "tokens", with{"notices": "notice", "percent": 80, "total": "5", "of": "plan"})
		s.log.call("meter_thresholds", "tokens")
		s.log.call("remove_thresholds", "tokens")
		s.log.call("meter_totals", "tokens", with{"where": acme, "at": at, "held": true})
		s.log.call("meter_statement", "wallet", with{"month": "2030-01", "debtors": true, "top": 5})
		s.log.call("meter_history", "wallet", with{"where": acme, "after": 3, "limit": 5})
		s.log.call("aggregate", with{"topics": "usage", "sum": "usd", "by": "customer", "since": at})
		s.log.call("page", with{"topics": "usage", "where": acme, "limit": 5})
		s.log.call("events", with{"topics": "usage", "where": acme, "since": at}).object().call("take", 1)
		s.driver.call("worker", s.log.id, "mailer", with{
			"topics": []string{"order"}, "where": acme, "key": "source", "lanes": 4, "lease_seconds": 20, "max_attempts": 3, "delay_seconds": 60,
		}).object().call("end")

		var requests strings.Builder
		s.front.mu.Lock()
		defer s.front.mu.Unlock()
		for _, a := range s.front.seen {
			_, _ = fmt.Fprintf(&requests, "%s?%s %s\n", a.line, a.query, holderName.ReplaceAllString(a.body, `"holder":"…"`))
		}
		path := filepath.Join("testdata", "requests-"+s.driver.driver.language+".golden")
		if os.Getenv("UPDATE_GOLDEN") != "" {
			require.NoError(s, os.WriteFile(path, []byte(requests.String()), 0o644))
		}
		want, err := os.ReadFile(path)
		require.NoError(s, err)
		require.Equal(s, string(want), requests.String())
	})
}

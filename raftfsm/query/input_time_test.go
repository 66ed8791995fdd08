package query_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/query"
)

func TestTimesThatPeopleType(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ text, zone, now, want string }{
		{"today", "UTC", "2026-12-31T23:30:00Z", "2026-12-31T00:00:00Z"},
		{"Today", "Europe/Berlin", "2026-12-31T23:30:00Z", "2027-01-01T00:00:00+01:00"},
		{"today", "America/Santiago", "2024-09-08T15:00:00Z", "2024-09-08T01:00:00-03:00"},  // it has no midnight
		{"yesterday", "Europe/Berlin", "2026-03-29T22:30:00Z", "2026-03-29T00:00:00+01:00"}, // it has 23 hours
		{"tomorrow", "America/New_York", "2027-01-01T02:00:00Z", "2027-01-01T00:00:00-05:00"},
		{"this week", "UTC", "2026-12-27T12:00:00Z", "2026-12-21T00:00:00Z"}, // on a Sunday
		{"last_week", "UTC", "2026-12-28T12:00:00Z", "2026-12-21T00:00:00Z"},
		{"this-month", "Europe/Berlin", "2026-10-31T12:00:00Z", "2026-10-01T00:00:00+02:00"},
		{"last month", "UTC", "2026-03-31T12:00:00Z", "2026-02-01T00:00:00Z"},
		{"this year", "Asia/Tokyo", "2026-12-31T20:00:00Z", "2027-01-01T00:00:00+09:00"},
		{"last year", "UTC", "2028-02-29T12:00:00Z", "2027-01-01T00:00:00Z"},
	} {
		at, err := query.ParseTime(c.text, must(query.LoadZone(c.zone)), must(time.Parse(time.RFC3339, c.now)))
		require.NoError(t, err, c)
		require.Equal(t, must(time.Parse(time.RFC3339, c.want)).UTC(), at, c)
	}
}

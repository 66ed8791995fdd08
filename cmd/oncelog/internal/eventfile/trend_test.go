package eventfile

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestWhichTimesDescend(t *testing.T) {
	t.Parallel()
	for cells, want := range map[string]bool{
		"2026-11-03|2026-11-03|2026-11-02":                        true,
		"|2026-11-03T10:00:00Z|2026-11-03T09:00:00Z":              true,
		"2026-11-03|2026-11-03|2026-11-03|2026-11-02":             false,
		"1793700000|1793600000":                                   false,
		"14.11.2026|13.11.2026|31.10.2026":                        true,
		"11/14/2026 3:05 PM|11/14/2026 9:05 AM":                   true,
		"2026-11-02|2026-11-02":                                   false,
		"2026-11-02|2026-11-01|2026-11-03":                        false,
		"10/30/2026|10/31/2026|11/01/2026|11/02/2026":             false,
		"1990-05-01|1971-02-03|1984-07-07|1960-01-01|1955-01-01":  false,
		"20260314|20260313|20260228":                              true,
		"20260228|20260313":                                       false,
		"20260314150500|20260314090500":                           true,
		"Mar 14, 2026, 03:05 PM|Mar 14, 2026, 09:05 AM":           true,
		"Mar 14, 2026, 09:05 AM|Mar 14, 2026, 03:05 PM":           false,
		"March 14, 2026 at 3:05\u202fpm|February 28, 2026":        true,
		"14 Mar 2026 15:05:09 UTC|14 Mar 2026 15:05:08 UTC":       true,
		"Mar 14, 2026 3:05:09 PM PDT|Mar 14, 2026 9:05:09 AM PDT": true,
		"10.01.2026|20.01.2026|03.02.2026":                        false,
		"01/12/2026|01/13/2026|02/01/2026":                        false,
		"01-APR-2026|31-MAR-2026":                                 true,
		"99999999|88888888":                                       false,
		"300|20|1":                                                false,
		"globex|acme":                                             false,
	} {
		seen := newTrends([]string{"at"}, nil, "")
		for cell := range strings.SplitSeq(cells, "|") {
			seen.add([]string{cell})
		}
		column, isClear := seen.descending()
		assert.Equal(t, want, isClear && column == "at", cells)
	}
}

package client

import (
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheTableOfPeriods(t *testing.T) {
	table, err := os.ReadFile("testdata/periods.txt")
	require.NoError(t, err)
	moment := func(text string) time.Time {
		parsed, err := time.Parse(time.RFC3339, text)
		require.NoError(t, err)
		return parsed
	}
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] == "#" {
			continue
		}
		zone, err := time.LoadLocation(fields[0])
		require.NoError(t, err)
		number, err := strconv.Atoi(fields[3])
		require.NoError(t, err)
		want := Period{number, moment(fields[4]).UTC(), moment(fields[5]).UTC()}
		require.Equal(t, want, PeriodAt(moment(fields[1]), moment(fields[2]), zone), line)
	}
}

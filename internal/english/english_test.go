package english

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNumbersPluralsAndSizes(t *testing.T) {
	t.Parallel()
	for want, got := range map[string]string{
		"999": Number(999), "1,000": Number(1000), "12,345,678": Number(12_345_678),
		"0 events": Count(0, "event"), "1 event": Count(1, "event"), "1,001 events": Count(1001, "event"),
		"1,023 MiB": Size(1<<30 - 1), "1.5 GiB": Size(3 << 29),
	} {
		require.Equal(t, want, got)
	}
}

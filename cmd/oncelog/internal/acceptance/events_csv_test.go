package acceptance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestCSVHasAColumnForALateField(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	args := func(line string) []string { return strings.Fields(line + " --targets=" + address) }
	var usage, wide strings.Builder
	for n := range 1001 {
		fmt.Fprintf(&usage, `{"n":%d}`+"\n", n)
		fmt.Fprintf(&wide, `{"n":%d,"f%[1]d":1}`+"\n", n)
	}
	good(t, usage.String()+`{"n":1001,"late":7}`, args("publish -t usage --event-id-from n")...)
	good(t, wide.String(), args("publish -t wide --event-id-from n")...)

	for flags, events := range map[string]int{"": 1002, "--newest 2": 2, "--order -id --limit 3": 3, "--order timestamp": 1002} {
		csv := good(t, "", args("events -t usage -o csv "+flags)...)
		header, _, _ := strings.Cut(csv, "\n")
		require.Equal(t, "id,topic,event_id,timestamp,source,n,late", header, flags)
		require.Contains(t, csv, ",1001,7\n", flags)
		require.Equal(t, 1+events, strings.Count(csv, "\n"), flags)
	}

	tooWide := do(t, "", args("events -t wide -o csv")...)
	require.Equal(t, cli.ExitUsage, tooWide.status)
	require.Contains(t, tooWide.err, "--field: choose the columns")
	require.Empty(t, tooWide.out)
	require.Equal(t, 1002, strings.Count(good(t, "", args("events -t wide -o csv --field n")...), "\n"))
}

package export

import (
	"context"
	"io/fs"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m) }

func TestExportExplainsHowToContinue(t *testing.T) {
	t.Parallel()
	full := &fs.PathError{Op: "write", Path: "draft", Err: syscall.ENOSPC}
	require.ErrorContains(t, explainExport(t.Context(), full), "no space left on device; move finished files away")
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	require.ErrorContains(t, explainExport(ctx, ctx.Err()), "interrupted; run the command again")
}

// An export rejects a moving --until, and must not take a month for one.
func TestAMonthIsAFixedTime(t *testing.T) {
	t.Parallel()
	for text, age := range map[string]string{
		"": "", "2026-11": "", "2026-11-05": "", "1h": "1h0m0s", "now": "0s", "Today": "today", "this-year": "this-year",
	} {
		require.Equal(t, age, ageOf(text), text)
	}
}

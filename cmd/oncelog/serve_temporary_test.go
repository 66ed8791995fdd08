package main

import (
	"github.com/oncelog/oncelog/node/testenv"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATemporaryNodeEndsWithItsInputAndOnlyRemovesItsOwnDirectory(t *testing.T) {
	testenv.SkipShort(t)
	dir := t.TempDir()
	kept := filepath.Join(dir, "kept")
	require.NoError(t, os.Mkdir(kept, 0o700))
	t.Setenv("TMPDIR", dir)
	for _, variable := range []string{"ONCELOG_DATA_DIR", "ONCELOG_CONFIG", "ONCELOG_JOIN", secretVariable} {
		t.Setenv(variable, kept)
	}
	in, input := io.Pipe()
	var out, messages outputBuffer
	status := make(chan int, 1)
	go func() { status <- run(t.Context(), []string{"serve", "--temporary"}, in, &out, &messages) }()

	url := out.find(t, `^\{"url":"(http://127.0.0.1:\d+)"\}\n$`)
	t.Setenv(secretVariable, "")
	good(t, "", "publish", "--targets", url, "--topic", "order", "{}")
	files, _ := filepath.Glob(dir + "/*")
	require.Len(t, files, 2)

	require.NoError(t, input.Close())
	require.Zero(t, <-status, messages.String())
	require.NotContains(t, messages.String(), "standard input")
	early := do(t, "", "serve", "--temporary")
	require.Zero(t, early.status, "the input ends before the node is ready")
	require.Regexp(t, `standard input is closed|"url"`, early.err+early.out)
	for _, flag := range []string{"--config", "--data-dir", "--join", "--raft-addr"} {
		r := do(t, "", "serve", "--temporary", flag, kept)
		require.Equal(t, exitUsage, r.status)
		require.Contains(t, r.err, flag+" with --temporary")
	}
	files, _ = filepath.Glob(dir + "/*")
	require.Equal(t, []string{kept}, files)
}

func TestNoVariableMakesANodeTemporary(t *testing.T) {
	t.Setenv("ONCELOG_TEMPORARY", "true")
	flags := newServe(nil).Flags()
	_, err := applySettings(flags)
	require.NoError(t, err)
	require.False(t, isTemporary(flags))
}

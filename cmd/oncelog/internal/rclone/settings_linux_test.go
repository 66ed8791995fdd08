package rclone

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRcloneGetsACopyOfReadOnlySettings(t *testing.T) {
	requireRclone(t)
	if os.Getuid() == 0 { // root may write anywhere
		const nobody = 65534
		require.NoError(t, syscall.Setresuid(nobody, nobody, 0))
		t.Cleanup(func() { require.NoError(t, syscall.Setresuid(0, 0, 0)) })
		t.Setenv("TMPDIR", "/tmp")
		t.Setenv("GOTMPDIR", "/tmp")
	}
	dir := t.TempDir()
	settings := filepath.Join(dir, "rclone.conf")
	require.NoError(t, os.WriteFile(settings, []byte("[vault]\ntype = memory\n"), 0o600))
	t.Setenv("RCLONE_CONFIG", settings)
	lastLine := func(args ...string) string {
		out, err := call{}.output(t.Context(), args...)
		require.NoError(t, err)
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		return lines[len(lines)-1]
	}
	require.Equal(t, settings, lastLine("config", "file"), "a renewed OAuth token must be saved")

	require.NoError(t, os.Chmod(dir, 0o500))
	defer func() { require.NoError(t, os.Chmod(dir, 0o700)) }()
	require.Equal(t, "vault:", lastLine("listremotes"))
	copied := lastLine("config", "file")
	require.NotEqual(t, settings, copied)
	require.NoDirExists(t, filepath.Dir(copied))
}

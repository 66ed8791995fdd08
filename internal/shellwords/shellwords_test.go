package shellwords

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAShellReadsTheSameWords(t *testing.T) {
	t.Parallel()
	words := []string{"/srv/n1", "/srv/event log/n1", "it's", "$HOME", "~", "a;b", `"`, `\`, "*", "", "é", "two\nlines"}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\0' `+Join(words)).Output()
	require.NoError(t, err)
	require.Equal(t, strings.Join(words, "\x00")+"\x00", string(out))
	require.Equal(t, "serve --data-dir /srv/n1", Join([]string{"serve", "--data-dir", "/srv/n1"}), "plain words stay as they are")
}

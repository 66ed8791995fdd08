//go:build long

package acceptance

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheGuideShipsARotatedLogOnce(t *testing.T) {
	t.Parallel()
	r := startSection(t, "files.md", "Log files")
	script := strings.ReplaceAll(r.blocks("sh", 1)[0], "/var/log/nginx", r.dir)
	ship := func(writes string, want int) {
		t.Helper()
		r.good(writes)
		r.good(script)
		require.Equal(t, want, strings.Count(r.good("oncelog events --topic nginx --output json"), "\n"), writes)
	}
	ship(`printf 'a\nb\nc' >access.log`, 2)
	ship(`printf 'c\n' >>access.log; mv access.log access.log.1; printf 'd\n' >access.log`, 4)
	ship("true", 4)
	ship(`printf 'e\n' >>access.log; mv access.log access.log.1; : >access.log`, 5)
}

package acceptance

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
)

func TestLongScansShowOnATerminal(t *testing.T) {
	t.Parallel()
	for line, activity := range map[string]string{"aggregate": "aggregating for ", "events --search a": "searching for "} {
		seen := make(chan struct{})
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-seen:
			case <-r.Context().Done():
			}
			if r.URL.Path == "/aggregate" {
				_, _ = io.WriteString(w, `{"count":1,"rows":[{"count":1}]}`)
				return
			}
			_, _ = io.WriteString(w, "[]")
		}))
		t.Cleanup(node.Close)
		tty, shown := openTerminal(t)
		ended := make(chan int, 1)
		go func() {
			ended <- command.Run(t.Context(), append(strings.Fields(line), "--timeout=1m", "--targets", node.URL), strings.NewReader(""), tty, tty)
		}()
		readUntil(t, shown, activity)
		close(seen)
		require.Equal(t, cli.ExitGood, <-ended)
	}
}

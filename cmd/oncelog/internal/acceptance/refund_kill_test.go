package acceptance

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestAKilledBulkRefundContinuesWithoutRefundingTwice(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	address, _ := startNode(t)
	s := shop{t, "--targets=" + address}
	s.run("meter create wallet -t usage,refund --sum usd --by customer --grants grant", cli.ExitGood)
	const charges = 2000
	var lines strings.Builder
	for i := range charges {
		fmt.Fprintf(&lines, `{"id":"c%d","customer":"acme","usd":1}`+"\n", i)
	}
	good(t, lines.String(), "publish", "-t", "usage", "--event-id-from", "id", s.target)

	// The proxy kills the command once a node has stored the first refunds, and before the command knows.
	target, err := url.Parse(address)
	require.NoError(t, err)
	const line = "refund -t usage --where usd=1 --yes --json"
	hasStored, hasEnded := make(chan struct{}), make(chan struct{})
	noteStored := sync.OnceFunc(func() { close(hasStored) })
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) {}
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.URL.Path == "/refunds/batch" && strings.Contains(do(t, "", "topics", s.target).out, "refund") {
			noteStored()
			<-hasEnded
		}
		return nil
	}
	front := httptest.NewServer(proxy)
	defer front.Close()
	command := exec.CommandContext(t.Context(), os.Args[0], strings.Fields(line+" --targets="+front.URL)...)
	require.NoError(t, command.Start())
	go func() {
		select {
		case <-hasStored:
			_ = command.Process.Kill()
		case <-hasEnded:
		}
	}()
	err = command.Wait()
	close(hasEnded)
	require.ErrorContains(t, err, "killed")

	require.Regexp(t, `"charges": ?[1-9].*"already_refunded": ?[1-9]`, strings.ReplaceAll(s.run(line, cli.ExitGood), "\n", ""))
	require.Contains(t, s.run("meter show wallet --output csv", cli.ExitGood), fmt.Sprintf("acme,%d,0,", 2*charges))
}

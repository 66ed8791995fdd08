//go:build long && unix

package scenarios

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

func TestOnlyAnUpgradedClusterPostponesEvents(t *testing.T) {
	t.Parallel()
	earlier, this, ctx := releases.Last.Build(t), nodetest.Program(t), t.Context()
	c := rig.Start(t, earlier, cluster.Options{})
	nodes := c.Nodes()
	restartWith(t, c, this, nodes[0])
	log := nodes[0].Client()
	for i := range 3 {
		_, err := log.Publish(ctx, rig.Event("mail", fmt.Sprint(i)))
		require.NoError(t, err)
	}
	mailer, err := log.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Key: "source"})
	require.NoError(t, err)
	post := func(n *cluster.Node, action, body string) (int, string) {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, n.URL()+"/consumers/mailer/"+action, strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/json")
		res, err := rig.HTTPClient(n).Do(r)
		require.NoError(t, err)
		text, err := io.ReadAll(res.Body)
		require.NoError(t, errors.Join(err, res.Body.Close()))
		return res.StatusCode, string(text)
	}
	postponeAt := func(n *cluster.Node) (int, string) {
		post(n, "claim", `{"member":"m","limit":1}`)
		state, err := log.ConsumerState(ctx, "mailer")
		require.NoError(t, err)
		claim, until := state.Claims[0], time.Now().Add(time.Hour).Format(time.RFC3339)
		return post(n, "ack", fmt.Sprintf(`{"claim":%d,"postponed":[{"id":%d,"until":%q}]}`, claim.Claim, claim.Through, until))
	}

	// A retried letter with a key still runs, although it can't hold its lane yet.
	for _, failure := range []error{oncelog.GiveUp(errors.New("no address")), oncelog.GiveUp(errors.New("still none"))} {
		_, err = log.RetryAllDeadLetters(ctx, "mailer")
		require.NoError(t, err)
		for claim, err := range mailer.Claims(ctx, 1) {
			require.NoError(t, err)
			claim.Fail(claim.Events[0].ID, failure)
			claim.Done()
			break
		}
	}
	status, said := postponeAt(nodes[0])
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.Contains(t, said, "runs an earlier version")
	status, _ = postponeAt(nodes[1])
	require.Equal(t, http.StatusUnprocessableEntity, status)
	require.NoError(t, c.Check(ctx))

	// An upgrade alone leaves the way back open.
	restartWith(t, c, this, nodes[1:]...)
	require.NoError(t, c.Check(ctx))
	restartWith(t, c, earlier, nodes...)
	require.NoError(t, c.Check(ctx))

	restartWith(t, c, this, nodes...)
	status, said = postponeAt(nodes[1])
	require.Equal(t, http.StatusOK, status, said)
	require.NoError(t, c.Check(ctx))
}

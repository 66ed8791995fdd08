//go:build long

package page

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/ui/browsertest"
)

func TestPageAddsUpTheConflictsOfAllNodes(t *testing.T) {
	nodes := startForPage(t, cluster.Options{}).Nodes()
	for i, n := range nodes {
		e := oncelog.Event{Topic: "usage", EventID: "r1", Source: "gateway", Timestamp: time.Now(), Payload: fmt.Appendf(nil, `{"n":%d}`, i)}
		_, err := n.Client().Publish(t.Context(), e)
		require.NoError(t, err)
	}
	page := browsertest.Open(t, nodes[0].URL())
	page.Await(browsertest.Text("#node-warnings"), `2 conflicts in usage: .* that of event 1\.`)
	picture(page, "conflicts")
}

//go:build long

package page

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageShowsExpiredAndOverdueKeys(t *testing.T) {
	url := rig.NodeWithExpiredKeys(t)
	log, err := client.New([]string{url})
	require.NoError(t, err)
	defer log.Close()
	require.NoError(t, log.SetRetention(t.Context(), oncelog.RetentionRule{Topic: "grant", MaxEvents: 100, KeepKeys: time.Hour}))
	page := browsertest.Open(t, url)
	page.Await(browsertest.Text("#topics .keys"), `1 key; expired up to 2026-03-31 21:00 UTC`)
	page.Await(browsertest.Text("#node-warnings"), `Keys are overdue: the topic "grant" keeps its keys.*`)
	picture(page, "keys")
}

//go:build long

package page

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageShowsStandBysAndLeavesOutManyThatAreGone(t *testing.T) {
	const roles = `[...document.querySelectorAll('.lanes .who small')].map((role) => role.textContent).sort()`
	config := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(config, []byte("max-voters = 3\n"), 0o600))
	c := startForPage(t, cluster.Options{Nodes: 3, Joiners: 4, Config: config})
	standBys := c.Nodes()[3:]
	for _, n := range standBys {
		require.NoError(t, n.Start())
	}
	page := browsertest.Open(t, c.Nodes()[0].URL())
	page.Await(browsertest.Text("#verdict"), `3 of 3 voters, 4 stand-bys, .*`)
	page.Await(roles, "follower,follower,leader,stand-by,stand-by,stand-by,stand-by")
	require.Equal(t, "3", page.Value(`document.querySelectorAll('#dots circle').length`))

	require.NoError(t, standBys[0].Kill())
	page.Await(`document.querySelector('.lanes [data-state="absent"] .who')?.textContent`, "n4stand-by")
	picture(page, "stand-bys")

	for _, n := range standBys[1:] {
		require.NoError(t, n.Kill())
	}
	page.Await(browsertest.Text("#advice"), `.*4 nodes without a vote don't respond\..*`)
	page.Await(roles, "follower,follower,leader")
	page.Await(`document.querySelector('#health').dataset.tone`, "good")
	require.Empty(t, page.Messages(), "the console is silent")
}

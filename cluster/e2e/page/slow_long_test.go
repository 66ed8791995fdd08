//go:build long

package page

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageNamesABrokenLink(t *testing.T) {
	c := startForPage(t, cluster.Options{Nodes: 3, Links: true})
	links, err := c.Links(t.Context())
	require.NoError(t, err)
	links.Cut(c.Nodes()[0], c.Nodes()[1])
	page := browsertest.Open(t, c.Nodes()[2].URL())
	page.Await(browsertest.Text("#advice"), `.*no connection between n1 and n2\..*`)
	page.Await(lanes, "broken link,broken link,up to date")
	picture(page, "broken-link")
	require.Empty(t, page.Messages(), "the console is silent")
}

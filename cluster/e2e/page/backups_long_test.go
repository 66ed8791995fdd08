//go:build long

package page

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageShowsTheBackup(t *testing.T) {
	dir, config := t.TempDir(), filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "backup-to = %q\nbackup-every = '100ms'", dir), 0o600))
	n := startForPage(t, cluster.Options{Nodes: 1, Config: config}).Nodes()[0]
	page := browsertest.Open(t, n.URL())
	publishPayloads(t, n, "order", `{}`, `{}`)
	page.Await(browsertest.Text("#backup"), `Backup to .*: copied through position 2\.`)

	marker := filepath.Join(dir, "oncelog-backups")
	require.NoError(t, os.Remove(marker))
	page.Await(browsertest.Text("#advice"), `.*isn't mounted.*`)
	publishPayloads(t, n, "refund", `{}`)
	page.Await(browsertest.Text("#backup"), `.*copied through position 2, \d+ s behind\.`)
	picture(page, "backup")
	require.NoError(t, os.WriteFile(marker, nil, 0o600))
	page.Await(browsertest.Text("#backup"), `.*copied through position 3\.`)
}

//go:build long

package deploy_test

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// defaultOf returns the default of a setting that is a number.
func defaultOf(t *testing.T, setting string) int {
	t.Helper()
	reference, err := os.ReadFile("../../docs/commands.md")
	require.NoError(t, err)
	found := regexp.MustCompile(`(?s)--` + setting + ` .*?\(default\s+(\d+)\)`).FindSubmatch(reference)
	require.NotNil(t, found, setting)
	return mebibytes(t, string(found[1]))
}

func mebibytes(t *testing.T, quantity string) int {
	t.Helper()
	n, err := strconv.Atoi(strings.TrimRight(quantity, "MiB"))
	require.NoError(t, err)
	return n
}

func TestFullCachesFitIntoThePods(t *testing.T) {
	t.Parallel()
	const recentKeys, rowCache = 22, 128
	// Rows and balances have a cache each, and rows and young keys a filter each.
	caches := 2*rowCache + 2*defaultOf(t, "filter-mib") + recentKeys
	for file, appliesEvents := range map[string]bool{
		"kubernetes.yaml": true, "kubernetes-restore.yaml": true, "kubernetes-backup.yaml": false,
		"kubernetes-autoscaled.yaml": true, "kubernetes-autoscaled-restore.yaml": true,
	} {
		c := readPod(t, file).Containers[0]
		needed := 0
		for _, variable := range c.Env {
			if variable.Name == "GOMEMLIMIT" {
				needed = mebibytes(t, variable.Value)
			}
		}
		require.Positive(t, needed, file)
		limit := mebibytes(t, c.Resources.Limits.Memory)
		if appliesEvents {
			require.LessOrEqual(t, limit/16, rowCache, "%s: the row caches would be larger", file)
			needed += caches + limit/4 // for the key cache
		}
		require.LessOrEqual(t, needed, limit, file)
		require.LessOrEqual(t, needed, mebibytes(t, c.Resources.Requests.Memory), "%s: Kubernetes evicts a pod that exceeds its request", file)
	}
}

//go:build long

package cluster

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// metricOf returns the value of a node's metric.
func metricOf(tb testing.TB, n *Node, name string) float64 {
	tb.Helper()
	res, err := http.Get(n.URL() + "/metrics")
	require.NoError(tb, err)
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	require.NoError(tb, err)
	_, rest, found := strings.Cut(string(text), "\n"+name+" ")
	require.True(tb, found, "%s has no metric %s", n.Name(), name)
	value, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	require.NoError(tb, err)
	return value
}

package gossip

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"
)

// keys returns a key for each letter.
func keys(letters string) (keys [][]byte) {
	for _, c := range []byte(letters) {
		keys = append(keys, bytes.Repeat([]byte{c}, 32))
	}
	return keys
}

func TestKeysAreReplaced(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"a", "ab", "ba"} {
		for _, after := range []string{"a", "b", "ab", "ba", "c", "ca", "ac", "cd"} {
			ring, err := memberlist.NewKeyring(keys(before), keys(before)[0])
			require.NoError(t, err)
			require.NoError(t, setKeys(ring, keys(after)))
			require.Equal(t, keys(after), ring.GetKeys(), "%s to %s", before, after)
		}
	}
}

// A node without the key can't join, and nodes with different keys log the reason.
func TestGossipNeedsTheKey(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		start := func(id, key string, log *logBuffer, join ...string) *Gossip {
			cfg := testConfig(id, join...)
			cfg.Keys = keys(key)
			if log != nil {
				cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
			}
			return startNode(t, cfg)
		}
		var logged, otherLogged, noneLogged logBuffer
		a := start("a", "x", &logged)
		b := start("b", "x", nil, a.Addr())
		awaitStatuses(t, b, "a=alive b=alive")
		other, none := start("c", "y", &otherLogged, a.Addr()), start("d", "", &noneLogged, a.Addr())
		for log, says := range map[*logBuffer]string{
			&logged:      "the other node has another cluster secret",
			&otherLogged: "the other node has another cluster secret",
			&noneLogged:  "the other node has a cluster secret, and this one has none",
		} {
			require.Eventually(t, func() bool { return strings.Contains(log.String(), says) }, time.Minute, 10*time.Millisecond, says)
		}
		require.Eventually(t, func() bool { return strings.Contains(logged.String(), "the other node has no cluster secret") }, time.Minute, 10*time.Millisecond)
		awaitStatuses(t, a, "a=alive b=alive")
		awaitStatuses(t, other, "c=alive")
		awaitStatuses(t, none, "d=alive")

		// Change the key while both nodes run.
		for _, step := range []string{"xz", "zx", "z"} {
			require.NoError(t, a.SetKeys(keys(step)))
			require.NoError(t, b.SetKeys(keys(step)))
		}
		c := start("e", "z", nil, b.Addr())
		awaitStatuses(t, c, "a=alive b=alive e=alive")
	})
}

// A node that gets its first key can still communicate with nodes that have none yet.
func TestGossipGetsItsFirstKey(t *testing.T) {
	t.Parallel()
	a := startNode(t, testConfig("a"))
	cfg := testConfig("b", a.Addr())
	cfg.Keys, cfg.Plain = keys("x"), true
	b := startNode(t, cfg)
	awaitStatuses(t, a, "a=alive b=alive")
	awaitStatuses(t, b, "a=alive b=alive")
}

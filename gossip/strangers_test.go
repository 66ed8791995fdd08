package gossip

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// These messages are a byte for the type, followed by MessagePack. memberlist v0.6.0 decodes them without a check, and
// panics at each of the streams.
const (
	shortVersionsInState = "\x06\x81\xa5Nodes\x01" + "\x82\xa4Name\xa1x\xa3Vsn\xa1\x01"
	shortVersionsInAlive = "\x04\x82\xa4Node\xa1x\xa3Vsn\xa1\x01"
	hugeUserMessage      = "\x08\x81\xaaUserMsgLen\xcf\x7f\xff\xff\xff\xff\xff\xff\xff"
	compressedNothing    = "\x09\x82\xa4Algo\x00\xa3Buf\xa3\x00\x03\x02"
)

func TestANodeWithASecretDecodesNothingFromAStranger(t *testing.T) {
	t.Parallel()
	const droppedStream, droppedPacket = "the other node has no cluster secret", "Decrypt packet failed"
	for name, c := range map[string]struct{ network, message, logged string }{
		"a short list of versions":             {"tcp", shortVersionsInState, droppedStream},
		"a short list of versions in a packet": {"udp", shortVersionsInAlive, droppedPacket},
		"the size of a user message":           {"tcp", hugeUserMessage, droppedStream},
		"the size after decompression":         {"tcp", compressedNothing, droppedStream},
		"a compressed packet":                  {"udp", compressedNothing, droppedPacket},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log logBuffer
			cfg := testConfig("a")
			cfg.Keys = keys("x")
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			a := startNode(t, cfg)

			stranger, err := net.Dial(c.network, a.Addr())
			require.NoError(t, err)
			defer func() { _ = stranger.Close() }()
			_, err = stranger.Write([]byte(c.message))
			require.NoError(t, err)
			testenv.Eventually(t, func() bool { return strings.Contains(log.String(), c.logged) }, time.Minute, 5*time.Millisecond, c.logged)

			cfg = testConfig("b", a.Addr())
			cfg.Keys = keys("x")
			startNode(t, cfg)
			awaitStatuses(t, a, "a=alive b=alive")
		})
	}
}

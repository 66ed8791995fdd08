package s3

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/place"
)

// badNetwork fails every tenth request after it has received it, breaks a connection every breakBytes, and has
// an outage after the break with the number outageAt.
type badNetwork struct {
	server     http.Handler
	breakBytes int64
	outageAt   int
	outage     time.Duration

	mu        sync.Mutex
	seen      traffic
	downUntil time.Time
}

type traffic struct {
	bytes                      int64
	requests, failures, breaks int
}

type connKey struct{}

// open returns the bucket behind the network.
func (n *badNetwork) open(t testing.TB) place.Place {
	server := httptest.NewUnstartedServer(n)
	server.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) }
	server.Start()
	t.Cleanup(server.Close)
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
	return openBucket(t)
}

func (n *badNetwork) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l := link{ResponseWriter: w, ReadCloser: r.Body, network: n, conn: r.Context().Value(connKey{}).(net.Conn)}
	r = r.Clone(r.Context())
	r.Body = l
	if n.fails() {
		_, _ = io.Copy(io.Discard, l)
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	n.server.ServeHTTP(l, r)
}

func (n *badNetwork) fails() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seen.requests++
	if n.seen.requests%10 != 0 && time.Now().After(n.downUntil) {
		return false
	}
	n.seen.failures++
	return true
}

// carries counts bytes, and returns false if their connection breaks.
func (n *badNetwork) carries(bytes int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seen.bytes += int64(bytes)
	if n.seen.bytes < int64(n.seen.breaks+1)*n.breakBytes {
		return true
	}
	n.seen.breaks++
	if n.seen.breaks == n.outageAt {
		n.downUntil = time.Now().Add(n.outage)
	}
	return false
}

// reset returns the traffic so far, which must have included the outage.
func (n *badNetwork) reset(t testing.TB) traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	seen := n.seen
	require.GreaterOrEqual(t, seen.breaks, n.outageAt)
	n.seen = traffic{}
	return seen
}

// link is the connection of one request.
type link struct {
	http.ResponseWriter
	io.ReadCloser
	network *badNetwork
	conn    net.Conn
}

func (l link) Read(p []byte) (int, error) { return l.count(l.ReadCloser.Read(p)) }

func (l link) Write(p []byte) (int, error) { return l.count(l.ResponseWriter.Write(p)) }

func (l link) count(n int, err error) (int, error) {
	if l.network.carries(n) {
		return n, err
	}
	_ = l.conn.Close()
	return n, net.ErrClosed
}

// startNode leaves stopping to its caller, because a cleanup would keep the stopped node in memory.
func startNode(t testing.TB, c node.Config) *node.Node {
	c.DisableHTTP = true
	c.RaftAddr = testenv.OwnAddr()
	c.GossipAddr = c.RaftAddr
	c.RequestTimeout = time.Minute
	c.BackupEvery = time.Second
	c.Logger = slog.New(slog.DiscardHandler)
	n, err := node.New(c)
	require.NoError(t, err)
	return n
}

// fillStore returns a stopped node's directory, with random events that take at least a number of bytes.
func fillStore(t testing.TB, bytes int64) (dir string, events uint64) {
	dir = t.TempDir()
	n := startNode(t, node.Config{DataDir: dir})
	defer func() { _ = n.Crash() }()
	random := make([]byte, 384<<10)
	for size := int64(0); size < bytes; events++ {
		_, _ = rand.Read(random)
		payload := fmt.Appendf(nil, `{"data":"%s"}`, base64.StdEncoding.EncodeToString(random))
		e := oncelog.Event{Topic: "a", EventID: fmt.Sprint(events), Source: "test", Timestamp: time.Now(), Payload: payload}
		_, err := n.Publish(t.Context(), e)
		require.NoError(t, err)
		size += int64(len(payload))
	}
	require.NoError(t, n.Close())
	return dir, events
}

func awaitCopied(t testing.TB, n *node.Node, events uint64, timeout time.Duration) (status oncelog.BackupStatus) {
	log, err := n.Client()
	require.NoError(t, err)
	defer log.Close()
	testenv.Eventually(t, func() bool {
		if c, err := log.Cluster(t.Context()); err == nil && c.Backup != nil {
			status = *c.Backup
		}
		return status.CopiedThrough == events
	}, timeout, 50*time.Millisecond, "the backup's status is ", &status)
	return status
}

func requireRestore(t testing.TB, from place.Place, events uint64) {
	dir := t.TempDir()
	r, err := node.Restore(t.Context(), node.RestoreConfig{From: from, DataDir: dir})
	require.NoError(t, err)
	require.Equal(t, events, r.Position)
	require.Empty(t, r.Warnings)
	require.NoError(t, os.RemoveAll(dir))
}

func sizeOfBackup(t testing.TB, p place.Place) (size int64) {
	require.NoError(t, p.List(t.Context(), "", func(f place.File) {
		if strings.HasSuffix(f.Name, ".backup") {
			size = f.Size
		}
	}))
	return size
}

// "make minio-large" runs the same with 5 GB.
func TestAStoreIsSavedAndRestoredOverABadNetwork(t *testing.T) {
	testenv.Slow(t)
	server, direct := startBucket(t)
	network := &badNetwork{server: server.Working, breakBytes: 12 << 20, outageAt: 1, outage: 300 * time.Millisecond}
	p := network.open(t)
	dir, events := fillStore(t, 14<<20)
	n := startNode(t, node.Config{DataDir: dir, BackupTo: p})
	defer func() { _ = n.Crash() }()
	awaitCopied(t, n, events, time.Minute)
	require.NoError(t, n.Crash())
	network.reset(t)
	requireRestore(t, p, events)
	require.InEpsilon(t, sizeOfBackup(t, direct), network.reset(t).bytes, 0.3)
}

package s3

import (
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"runtime/debug"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/s3test"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

// The manual first lists the permissions that a key always needs, and then those for cleaning up.
const (
	basicPermissions = 3
	allPermissions   = 6
)

// startMinIO runs a real server on loopback, and returns its bucket with some of the manual's permissions.
func startMinIO(t testing.TB, permissions int) *bucket {
	program := os.Getenv("ONCELOG_MINIO")
	if program == "" {
		t.Skip(`"make minio" runs this`)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	address := l.Addr().String()
	require.NoError(t, l.Close())
	server := exec.CommandContext(t.Context(), program, "server", "--quiet", "--address", address, t.TempDir())
	server.Env = []string{
		"HOME=" + t.TempDir(), "MINIO_ROOT_USER=" + s3test.KeyID, "MINIO_ROOT_PASSWORD=" + s3test.SecretKey,
		"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off",
	}
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })

	s3test.Start(t).Setenv(t) // hides the user's own settings
	t.Setenv("AWS_ENDPOINT_URL", "http://"+address)
	root := openBucket(t)
	limited, err := credentials.NewSTSAssumeRole("http://"+address, credentials.STSAssumeRoleOptions{
		AccessKey: s3test.KeyID, SecretKey: s3test.SecretKey, Policy: policyOfManual(t, permissions), DurationSeconds: 12 * 3600,
	})
	require.NoError(t, err)
	var keys credentials.Value
	testenv.Eventually(t, func() bool {
		keys, err = limited.GetWithContext(nil)
		return err == nil && root.client.MakeBucket(t.Context(), root.name, minio.MakeBucketOptions{}) == nil
	}, time.Minute, 100*time.Millisecond, "MinIO doesn't start")
	t.Setenv("AWS_ACCESS_KEY_ID", keys.AccessKeyID)
	t.Setenv("AWS_SECRET_ACCESS_KEY", keys.SecretAccessKey)
	t.Setenv("AWS_SESSION_TOKEN", keys.SessionToken)
	return openBucket(t)
}

func policyOfManual(t testing.TB, permissions int) string {
	manual, err := os.ReadFile("../../../docs/backup.md")
	require.NoError(t, err)
	actions := regexp.MustCompile(`s3:[A-Z]\w+`).FindAllString(string(manual), permissions)
	policy, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": []map[string]any{{
		"Effect": "Allow", "Action": actions, "Resource": []string{"arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"},
	}}})
	require.NoError(t, err)
	return string(policy)
}

func TestMinIOIsAPlace(t *testing.T) {
	b := startMinIO(t, allPermissions)
	requirePlace(t, b)
	requireRanges(t, b)
	page, err := b.client.ListMultipartUploads(t.Context(), b.name, "", "", "", "", 10)
	require.NoError(t, err)
	require.Empty(t, page.Uploads, "a failed upload removes its parts")

	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	_, err = openBucket(t).Stat(t.Context(), "a")
	require.ErrorContains(t, err, "check AWS_SECRET_ACCESS_KEY")
}

func TestMinIOWithTheManualsPermissions(t *testing.T) {
	for permissions, keep := range map[int]time.Duration{basicPermissions: -1, allPermissions: time.Hour} {
		b := startMinIO(t, permissions)
		require.Equal(t, keep > 0, b.AbortUploads(t.Context(), "", time.Now()) == nil, "the policy applies")
		dir, events := fillStore(t, 2*partBytes)
		n := startNode(t, node.Config{DataDir: dir, BackupTo: b, BackupKeep: keep})
		t.Cleanup(func() { _ = n.Crash() })
		require.Empty(t, awaitCopied(t, n, events, time.Minute).Warning)
		require.NoError(t, n.Close())
		requireRestore(t, b, events)
	}
}

// growthDuring returns by how many MiB the resident memory of this process grows at most.
func growthDuring(t testing.TB, work func()) float64 {
	self, err := procfs.Self()
	require.NoError(t, err)
	debug.FreeOSMemory()
	require.NoError(t, os.WriteFile("/proc/self/clear_refs", []byte("5"), 0)) // resets the peak
	before, err := self.NewStatus()
	require.NoError(t, err)
	work()
	after, err := self.NewStatus()
	require.NoError(t, err)
	return float64(after.VmHWM-before.VmRSS) / (1 << 20)
}

func BenchmarkLargeStoreOverABadNetwork(b *testing.B) {
	direct := startMinIO(b, allPermissions)
	defer debug.SetGCPercent(debug.SetGCPercent(75)) // as in "oncelog serve" and "oncelog backup restore"
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: direct.client.EndpointURL().Host})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	network := &badNetwork{server: proxy, breakBytes: 200e6, outageAt: 12, outage: time.Minute}
	p := network.open(b)
	measure := func(name string, work func()) {
		begun := time.Now()
		growth := growthDuring(b, work)
		seen, size := network.reset(b), sizeOfBackup(b, direct)
		ratio := float64(seen.bytes) / float64(size)
		b.Logf("%s %.2f GB in %s: %.3f times the size, %.0f MiB more memory, %d of %d requests failed, %d connections broke",
			name, float64(size)/1e9, time.Since(begun).Round(time.Second), ratio, growth, seen.failures, seen.requests, seen.breaks)
		assert.LessOrEqual(b, ratio, 1.3)
		assert.LessOrEqual(b, growth, 64.0)
	}
	dir, events := fillStore(b, 5e9)
	n := startNode(b, node.Config{DataDir: dir, BackupTo: p})
	measure("saved", func() { awaitCopied(b, n, events, time.Hour) })
	require.NoError(b, n.Close())
	require.NoError(b, os.RemoveAll(dir))
	measure("restored", func() { requireRestore(b, p, events) })
}

package clitest

import (
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

// Main runs the tests of a package in a known environment, and fails if they leave a goroutine behind.
func Main(m *testing.M) {
	if err := os.Setenv("TERM", "xterm"); err != nil {
		panic(err)
	}
	// With this variable, Debian's rclone can't use S3 at all, not even the tests' server, which has no TLS.
	if err := os.Unsetenv("AWS_CA_BUNDLE"); err != nil {
		panic(err)
	}
	testenv.SetParallel(12)
	// memberlist's last exchange may run for one timeout after Shutdown. bolt leaves a goroutine
	// behind when it panics on a damaged file.
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("go.etcd.io/bbolt.(*DB).freepages.func2"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).pushPullTrigger"))
}

// Buffer is an output that can be read while the command writes to it.
type Buffer struct{ testlog.Buffer }

// Find waits for a match and returns its first group.
func (s *Buffer) Find(t testing.TB, pattern string) string {
	t.Helper()
	re := regexp.MustCompile(pattern)
	require.Eventually(t, func() bool { return re.MatchString(s.String()) }, time.Minute, 10*time.Millisecond, "%s", pattern)
	groups := re.FindStringSubmatch(s.String())
	return groups[len(groups)-1]
}

// RequireRclone skips a test if rclone isn't installed. In CI, the test fails instead.
func RequireRclone(t *testing.T) {
	t.Helper()
	testenv.SkipShort(t)
	if _, err := exec.LookPath("rclone"); err != nil {
		const missing = "no rclone here, which this test needs: apt-get install rclone"
		require.Empty(t, os.Getenv("CI"), missing)
		t.Skip(missing)
	}
}

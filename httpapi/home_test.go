package httpapi_test

import (
	"compress/gzip"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const asBrowser = "Accept: text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,*/*;q=0.8"

// TestPageLoadsOnlyItsOwnFiles requests the page and all files that it names, compressed and
// uncompressed, and then each of them again.
func TestPageLoadsOnlyItsOwnFiles(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	log := new(fakeLog)
	page := call(t, log, "GET", "/", "", asBrowser)
	require.Equal(t, "Accept, Accept-Encoding", page.Header().Get("Vary"))
	types := map[string]string{"css": "text/css; charset=utf-8", "js": "text/javascript; charset=utf-8", "svg": "image/svg+xml"}
	paths := []string{"/"}
	// The page names files, and modules import other modules.
	reference := regexp.MustCompile(`<(?:script|link)[^>]* (?:src|href)="([^"]*)"|(?m)^import .*'([^']*)';$`)
	for i := 0; i < len(paths); i++ {
		for _, found := range reference.FindAllStringSubmatch(call(t, log, "GET", paths[i], "", asBrowser).Body.String(), -1) {
			path := "/" + found[1] + strings.Replace(found[2], "./", "ui/", 1)
			name, extension, _ := strings.Cut(path, ".")
			require.Regexp(t, `^/ui/[a-z]+$`, name)
			require.Equal(t, types[extension], call(t, log, "GET", path, "").Header().Get("Content-Type"), path)
			if !slices.Contains(paths, path) {
				paths = append(paths, path)
			}
		}
	}
	files, err := filepath.Glob("internal/ui/*.*[^o]") // all but ui.go
	require.NoError(t, err)
	require.Len(t, paths, len(files), "the page uses each file")
	for _, path := range paths {
		plain := call(t, log, "GET", path, "", asBrowser)
		require.Equal(t, http.StatusOK, plain.Code, path)
		require.Contains(t, plain.Header().Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';")
		require.Equal(t, "no-cache", plain.Header().Get("Cache-Control"))
		require.NotContains(t, plain.Body.String(), "https://")

		small := call(t, log, "GET", path, "", asBrowser, "Accept-Encoding: gzip, deflate")
		require.Equal(t, "gzip", small.Header().Get("Content-Encoding"))
		reader, err := gzip.NewReader(small.Body)
		require.NoError(t, err)
		text, err := io.ReadAll(reader)
		require.NoError(t, err)
		require.Equal(t, plain.Body.String(), string(text))

		tag := plain.Header().Get("ETag")
		again := call(t, log, "GET", path, "", asBrowser, `If-None-Match: "other", `+tag)
		require.Equal(t, http.StatusNotModified, again.Code, path)
		require.Empty(t, again.Body)
		require.Equal(t, tag, again.Header().Get("ETag"))
		require.Equal(t, http.StatusOK, call(t, log, "GET", path, "", asBrowser, `If-None-Match: "other"`).Code)
	}
}

func TestOtherFilesAreNotServed(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/ui", "/ui/", "/ui/ui.go", "/ui/none.js", "/ui/../ui/app.js", "/ui/%2e%2e/app.js", "/index.html", "/favicon.ico"} {
		require.Equal(t, http.StatusNotFound, call(t, new(fakeLog), "GET", path, "").Code, path)
	}
}

// testFrame returns a frame with a value in each field.
func testFrame() oncelog.Frame {
	now := time.Now().Truncate(time.Millisecond)
	f := oncelog.Frame{
		At: now, Node: "n1", TopicCount: 2, AgreedIndex: 9, Differences: 1,
		Stats:  oncelog.Stats{Unique: 2, Retained: 2, Topics: []oncelog.TopicStats{{Topic: "brief", Count: 3}, {Topic: "order", Count: 2, Retained: 2}}},
		Sample: oncelog.Sample{Second: now.Unix(), Commit: 9, Stored: 2, Duplicates: 1, P50: time.Millisecond, P99: time.Second, Leader: "n2"},
		Changes: []oncelog.Change{
			{At: now, What: oncelog.LeaderChanged, From: "n1", To: "n2", Why: oncelog.LeaderEnded, Term: 3, Gap: time.Second},
			{At: now, What: oncelog.NodeBack, Name: "n1", Behind: 7},
		},
	}
	settings := oncelog.ConsumerSettings{Key: oncelog.DefaultConsumerKey, Lanes: oncelog.DefaultLanes, Lease: oncelog.DefaultLease, MaxAttempts: oncelog.DefaultAttempts}
	f.ConsumerCount = 12
	f.Consumers = []oncelog.Consumer{
		{Name: "mailer", ConsumerSettings: settings, Lag: oncelog.MaxLag, Oldest: now.Add(-time.Hour), Dead: oncelog.MaxDeadLetters, Blocked: "dead letters"},
		{Name: "billing", Failing: 3, ConsumerSettings: settings, Lag: 1234, Oldest: now.Add(-90 * time.Second), Dead: 2},
		{Name: "reports", ConsumerSettings: settings},
	}
	f.Cluster = oncelog.Cluster{Leader: "n2", Voters: 1, Health: oncelog.Health{Tone: oncelog.Good, Text: "1 node, n2 leads."}, Nodes: []oncelog.Member{
		{Name: "n2", Role: oncelog.Leader, Status: oncelog.Alive, SeenAt: now, AppliedIndex: 9, Level: true, DiskFree: 1 << 30},
	}}
	return f
}

// sendFrames sends frames to everyone who watches the log, until the test ends.
func sendFrames(t *testing.T, log *fakeLog) {
	t.Helper()
	log.frames = make(chan oncelog.Frame)
	var sending sync.WaitGroup
	sending.Go(func() {
		ticker := time.NewTicker(250 * time.Millisecond) // A browser on a busy machine can't draw more.
		defer ticker.Stop()
		for {
			select {
			case log.frames <- testFrame():
				<-ticker.C
			case <-t.Context().Done():
				return
			}
		}
	})
	t.Cleanup(sending.Wait)
}

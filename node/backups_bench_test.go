package node

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/place"
)

// pausingPlace only lets files be read while it isn't locked.
type pausingPlace struct {
	place.Place
	sync.Mutex
	read atomic.Int64
}

func (p *pausingPlace) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	content, err := p.Place.Get(ctx, name)
	return struct {
		io.Reader
		io.Closer
	}{io.TeeReader(content, p), content}, err
}

func (p *pausingPlace) Write(data []byte) (int, error) {
	p.Lock()
	defer p.Unlock()
	p.read.Add(int64(len(data)))
	return len(data), nil
}

// One node gets batches, and reads a full backup back in every other turn. The backup lasts for -benchtime 120x.
func BenchmarkReadBack(b *testing.B) {
	c := testNode(b, "alone")
	restart := func(before *Node) *Node {
		if before != nil {
			require.NoError(b, before.Close())
		}
		n, err := New(c)
		require.NoError(b, err)
		require.NoError(b, n.guard.Await(b.Context()))
		return n
	}
	n := restart(nil)
	noise := make([]byte, 384<<10)
	for i := range 1200 {
		_, _ = rand.Read(noise)
		e := someEvent(fmt.Sprint("large", i))
		e.Payload = fmt.Appendf(nil, `{"noise":"%s"}`, base64.StdEncoding.EncodeToString(noise))
		_, err := n.Publish(b.Context(), e)
		require.NoError(b, err)
	}
	to := &pausingPlace{Place: place.Directory(b.TempDir())}
	c.BackupTo, c.BackupEvery, c.BackupKeep, c.BackupFullEvery = to, 100*time.Millisecond, -1, 1000*time.Hour
	n = restart(n)
	require.Eventually(b, func() bool { return n.backupReport().Copied > 0 }, time.Hour, time.Second)
	c.Clock = func() time.Time { return time.Now().AddDate(0, 0, 8) }
	n = restart(n)
	defer func() { require.NoError(b, n.Crash()) }()

	var sent atomic.Int64
	turn := func() (perSecond float64) {
		begun, before := time.Now(), sent.Load()
		var publishers sync.WaitGroup
		for range 4 {
			publishers.Go(func() {
				for batch := make([]oncelog.Event, 500); time.Since(begun) < 200*time.Millisecond; {
					for i := range batch {
						batch[i] = someEvent(strconv.FormatInt(sent.Add(1), 10))
					}
					if _, err := n.service().PublishBatch(b.Context(), batch); err != nil {
						b.Error(err)
					}
				}
			})
		}
		publishers.Wait()
		return float64(sent.Load()-before) / time.Since(begun).Seconds()
	}
	var reading, idle float64
	for b.Loop() {
		reading += turn()
		to.Lock()
		idle += turn()
		to.Unlock()
	}
	require.Zero(b, n.backupReport().Verified, "the verification has ended too early")
	b.ReportMetric(reading/idle, "reading/idle")
	b.ReportMetric(float64(to.read.Load()>>20), "MiB-read")
}

//go:build long

package benchmarks

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Checks against one customer's limit on one node, next to a Redis that makes the same promises: it
// remembers each key, and syncs before it responds.
//
//	go test -tags long ./cluster/e2e/benchmarks -run '^$' -bench Redis -benchtime 5x -timeout 0
func BenchmarkLimitNextToRedis(b *testing.B) {
	const crowd = 256
	r, s := startRedis(b), startSubject(b, nodetest.Program(b), 1)
	s.create(b, tokensMeter)
	joined, bare, redisCrowd, redisFew := s.calls(1, plenty), s.singles(1, plenty), r.checks(crowd), r.checks(callers)
	joined.workers = crowd
	inTurns(b, joined, redisCrowd, bare, redisFew)
	reportRatio(b, "go-256", joined, "redis-256", redisCrowd)
	reportRatio(b, "http-64", bare, "redis-64", redisFew)
}

// spendScript returns the new total, so a duplicate or a refusal is an error.
const spendScript = `if redis.call('SET', KEYS[1], 1, 'NX') and ` +
	`(redis.call('GET', KEYS[2]) or 0) + ARGV[1] <= tonumber(ARGV[2]) then return redis.call('INCRBY', KEYS[2], ARGV[1]) end`

type redis struct {
	// script is the hash of spendScript.
	address, script string
	sent            atomic.Int64
}

func startRedis(b *testing.B) *redis {
	if _, err := exec.LookPath("redis-server"); err != nil {
		b.Skip("needs redis-server")
	}
	free, err := new(net.ListenConfig).Listen(b.Context(), "tcp", "127.0.0.1:0")
	require.NoError(b, err)
	r, port := &redis{address: free.Addr().String()}, strconv.Itoa(free.Addr().(*net.TCPAddr).Port)
	require.NoError(b, free.Close())
	// Without rewrites of its log, Redis is faster, and takes no time from the other turns.
	server := exec.CommandContext(b.Context(), "redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", b.TempDir(),
		"--save", "", "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0")
	require.NoError(b, server.Start())
	b.Cleanup(func() { _ = server.Wait() }) // the context has killed it
	require.Eventually(b, func() bool {
		hash, err := exec.CommandContext(b.Context(), "redis-cli", "-e", "-p", port, "SCRIPT", "LOAD", spendScript).Output()
		r.script = strings.TrimSpace(string(hash))
		return err == nil
	}, rig.Patience, 50*time.Millisecond)
	return r
}

// checks does without a client library, like bareConn.
func (r *redis) checks(connections int) *workload {
	return &workload{workers: connections, size: 1, work: func(ctx context.Context, _ int, more func() bool) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", r.address)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		var request []byte
		for replies := bufio.NewReader(conn); more(); {
			event := r.sent.Add(1)
			request = append(request[:0], "*7\r\n"...)
			for _, word := range [...]string{"EVALSHA", r.script, "2", "r" + strconv.FormatInt(event, 10), "c0", strconv.FormatInt(event%997, 10), plenty} {
				request = append(strconv.AppendInt(append(request, '$'), int64(len(word)), 10), "\r\n"...)
				request = append(append(request, word...), "\r\n"...)
			}
			if _, err := conn.Write(request); err != nil {
				return err
			}
			reply, err := replies.ReadSlice('\n')
			if err != nil {
				return err
			}
			if reply[0] != ':' {
				return fmt.Errorf("the script returned %q", reply)
			}
		}
		return nil
	}}
}

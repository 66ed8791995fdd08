package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"github.com/oncelog/oncelog/node/testenv"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/cluster"
)

func TestWhatALogDropsIsCounted(t *testing.T) {
	t.Parallel()
	read, write := io.Pipe()
	l := newLogWriter(write, logJSON)
	const lines = 20_000
	text := strings.Repeat("x", 200)
	for i := range lines {
		_, err := fmt.Fprintf(l, "{\"line\":%d,\"text\":%q}\n", i, text)
		require.NoError(t, err, "nobody reads, and nobody waits")
	}
	next, missing := 0, 0
	for reader := bufio.NewScanner(read); next < lines && reader.Scan(); {
		var line struct{ Line, Lines int }
		require.NoError(t, json.Unmarshal(reader.Bytes(), &line))
		if missing += line.Lines; line.Lines > 0 {
			next += line.Lines
			continue
		}
		require.Equal(t, next, line.Line, "in order")
		next++
	}
	require.Equal(t, lines, next, "each line is there or counted")
	require.Greater(t, missing, lines/4)
	require.NoError(t, read.Close())
	require.NoError(t, l.Close())
	_, err := l.Write([]byte("too late\n"))
	require.NoError(t, err)
}

// A node keeps running if the reader of its output has ended, as when "tee" is killed, or hangs.
func TestANodeNeedsNobodyWhoReadsItsLog(t *testing.T) {
	testenv.SkipShort(t)
	for name, spoil := range map[string]func(t *testing.T, read, write *os.File){
		"ended": func(t *testing.T, read, _ *os.File) { require.NoError(t, read.Close()) },
		"hangs": func(t *testing.T, _, write *os.File) {
			fd := int(write.Fd())
			require.NoError(t, unix.SetNonblock(fd, true))
			var err error
			for err == nil {
				_, err = unix.Write(fd, []byte{0})
			}
			require.ErrorIs(t, err, unix.EAGAIN, "the pipe is full")
			require.NoError(t, unix.SetNonblock(fd, false))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			read, write, err := os.Pipe()
			require.NoError(t, err)
			defer func() { _ = read.Close() }()
			spoil(t, read, write)

			// The node can't report its address.
			free, err := cluster.NewProcesses("unused", cluster.Options{Nodes: 1, Dir: t.TempDir()})
			require.NoError(t, err)
			defer func() { require.NoError(t, free.Close()) }()
			at := free.Nodes()[0].Addresses()
			node := exec.CommandContext(t.Context(), os.Args[0], "serve", "--data-dir", t.TempDir(), "--log-level", "debug",
				"--http-addr", at.HTTP, "--raft-addr", at.Raft, "--gossip-addr", at.Gossip)
			node.Stderr = write
			require.NoError(t, node.Start())
			require.NoError(t, write.Close())
			ended := make(chan error, 1)
			go func() { ended <- node.Wait() }()
			require.Eventually(t, func() bool {
				return do(t, someEvents, "publish", "--targets", "http://"+at.HTTP).status == exitGood
			}, time.Minute, 50*time.Millisecond)
			require.NoError(t, node.Process.Signal(syscall.SIGTERM))
			require.NoError(t, <-ended)
		})
	}
}

package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/s3test"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/place/s3"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func stateOf(r Restored) copiedState { return copiedState{r.Entry, r.Position, r.Digest} }

// requireRestores returns the restored directory.
func requireRestores(t *testing.T, from place.Place, want copiedState) string {
	t.Helper()
	dir := t.TempDir()
	r, err := Restore(t.Context(), RestoreConfig{From: from, DataDir: dir, UntilEntry: want.Entry})
	require.NoError(t, err)
	require.Equal(t, want, stateOf(r))
	return dir
}

func restoreLatest(t *testing.T, from place.Place) Restored {
	t.Helper()
	r, err := Restore(t.Context(), RestoreConfig{From: from, DataDir: t.TempDir()})
	require.NoError(t, err)
	return r
}

// serveCustomers changes every kind of state. It needs the meters of useMeters.
func serveCustomers(t *testing.T, n *Node, name string) {
	t.Helper()
	ctx := t.Context()
	useBalance(t, n, name)
	useHolds(t, n, name)
	reader := access.Settings{Name: name, Can: []access.Right{access.Read}, Topics: oncelog.TopicPatterns{"*"}}
	_, err := n.tokens.Remove(ctx, putToken(t, n, reader))
	require.NoError(t, err)
	putToken(t, n, reader)

	secret := someEvent(name)
	secret.Payload = []byte(`{"password":"` + password + `"}`)
	receipt, err := n.Publish(ctx, secret)
	require.NoError(t, err)
	_, err = n.service().Erase(ctx, oncelog.Erasure{IDs: []uint64{receipt.ID}}, "")
	require.NoError(t, err)

	_, _, err = n.consumers.PutConsumer(ctx, "billing", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	claimed, err := n.consumers.Claim(ctx, "billing", wire.ClaimRequest{Member: "worker", Limit: 2})
	require.NoError(t, err)
	require.Len(t, claimed.Events, 2)
	_, err = n.consumers.Ack(ctx, "billing", wire.Ack{Claim: claimed.Claim, Through: claimed.Events[1].ID})
	require.NoError(t, err)
}

func TestAllMachinesAreLostTwiceWithABucket(t *testing.T) {
	s3test.Start(t).Setenv(t)
	bucket, err := s3.Open(s3test.Location, s3.Options{})
	require.NoError(t, err)
	loseAllMachinesTwice(t, bucket)
}

func TestAllMachinesAreLostTwiceWithADirectory(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	loseAllMachinesTwice(t, place.Directory(t.TempDir()))
}

func loseAllMachinesTwice(t *testing.T, to place.Place) {
	var machines []*Node
	for _, n := range startCluster(t, backingUp(to)) {
		machines = append(machines, n.Node)
	}
	useMeters(t, machines[0])
	for _, name := range []string{"first", "second"} {
		n := machines[0]
		awaitCopied(t, n) // so the rest is only in segments
		serveCustomers(t, n, name)
		copied, want := awaitCopied(t, n), findingsOf(t, n)
		worker, err := n.consumers.Consumer(t.Context(), "billing")
		require.NoError(t, err)
		reader := oncelog.Query{Log: n.group.FSM.Cluster().String(), After: copied.Position, Order: oncelog.ByID}
		for _, n := range machines {
			require.NoError(t, n.Crash())
		}

		requireRestores(t, to, copied)
		c := aloneWith(t, to)
		_, err = Restore(t.Context(), RestoreConfig{From: to, DataDir: c.DataDir, Name: c.Name})
		require.NoError(t, err)
		require.False(t, hasPassword(t, c.DataDir))
		n = startAlone(t, c)
		got := findingsOf(t, n)
		got.Digest = want.Digest // it includes the log's id
		require.Equal(t, want, got)
		continued, err := n.consumers.Consumer(t.Context(), "billing")
		require.NoError(t, err)
		require.Equal(t, worker.Lag, continued.Lag)

		publishNew(t, n, name, "after the "+name)
		var read []string
		for r, err := range n.service().Events(t.Context(), reader, oncelog.Linearizable) {
			require.NoError(t, err)
			read = append(read, r.EventID)
		}
		require.Equal(t, []string{"after the " + name}, read)
		machines = []*Node{n}
	}
}

func TestALostDiskStartsNoEmptyLog(t *testing.T) {
	t.Parallel()
	to := place.Directory(t.TempDir())
	c := aloneWith(t, to)
	require.NoError(t, RestoreIfEmpty(t.Context(), c), "an empty place")
	n := startAlone(t, c)
	publishNew(t, n, "a")
	awaitCopied(t, n)
	require.NoError(t, n.Crash())
	require.NoError(t, RestoreIfEmpty(t.Context(), c), "a directory with data")
	_, err := Restore(t.Context(), RestoreConfig{From: to, DataDir: c.DataDir})
	require.ErrorIs(t, err, datadir.ErrNotEmpty)

	c = aloneWith(t, to)
	n, err = New(c)
	require.NoError(t, err)
	require.ErrorContains(t, n.Run(t.Context()), "oncelog backup restore --from "+to.String())
	require.Eventually(t, func() bool { return c.CheckDirectory() == nil }, time.Minute, 10*time.Millisecond)
	require.NoError(t, RestoreIfEmpty(t.Context(), c))
	require.EqualValues(t, 1, awaitCopied(t, startAlone(t, c)).Position)
}

func TestAnEmptyLogDoesNotHideContinuousBackups(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "backups"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "backups", "2026-12-17T040000Z.backup"), nil, 0o600))
	c := aloneWith(t, place.Directory(dir))
	require.NoError(t, RestoreIfEmpty(t.Context(), c))
	n, err := New(c)
	require.NoError(t, err)
	require.ErrorContains(t, n.Run(t.Context()), "an empty log would hide them")
}

func TestANewNodeWaitsForItsPlace(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "unmounted")
	c := aloneWith(t, place.Directory(dir))
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, RestoreIfEmpty(ctx, c), context.DeadlineExceeded)
	c.lastCopyTimeout = time.Minute
	n := start(t, c)
	waiting, err := n.mayFound(t.Context())
	require.NoError(t, err)
	require.Contains(t, waiting, "mount its file system")
	require.NoError(t, os.Mkdir(dir, 0o700))
	awaitReady(t, n)
}

func TestARestoreCanBeCanceledWhileItVerifies(t *testing.T) {
	t.Parallel()
	to := place.Directory(t.TempDir())
	n := startAlone(t, aloneWith(t, to))
	publishNew(t, n, "a")
	awaitCopied(t, n)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := Restore(ctx, RestoreConfig{From: to, DataDir: t.TempDir(), Progress: func(step string, _, _ uint64) {
		require.NoError(t, ctx.Err(), "it has continued with %s", step)
		if strings.HasPrefix(step, "verifying") {
			cancel()
		}
	}})
	require.ErrorIs(t, err, context.Canceled)
}

// placeFixture is a place with segments of version 1, and the states that its cluster has reported.
const placeFixture = "place-1"

// TestWritePlaceFixture writes a place with a second full backup in its middle. It never overwrites one.
func TestWritePlaceFixture(t *testing.T) {
	if os.Getenv(fixtureVariable) != placeFixture {
		t.Skipf("writes testdata/%s.zip, if $%s names it", placeFixture, fixtureVariable)
	}
	require.NoFileExists(t, filepath.Join("testdata", placeFixture+".zip"))
	dir := t.TempDir()
	c := aloneWith(t, place.Directory(dir))
	var ahead atomic.Int64
	c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load()) - 48*time.Hour) }
	c.BackupEvery = time.Second
	n := startAlone(t, c)
	states := []copiedState{awaitCopied(t, n)}
	useMeters(t, n)
	states = append(states, awaitCopied(t, n))
	ahead.Store(int64(25 * time.Hour))
	publishNew(t, n, "the next day")
	states = append(states, awaitCopied(t, n))
	require.Eventually(t, func() bool { return len(filesIn(t, dir, ".backup")) == 2 }, time.Minute, time.Millisecond)
	serveCustomers(t, n, "fixture")
	awaitPending(t, n)
	for _, id := range []string{"a", "b"} {
		states = append(states, awaitCopied(t, n))
		publishNew(t, n, id)
	}
	states = append(states, awaitCopied(t, n))
	require.NoError(t, n.Crash())
	writeFixture(t, placeFixture, dir, states)
}

func unpackPlace(t *testing.T) (dir string, states []copiedState) {
	t.Helper()
	dir = unpackFixture(t, placeFixture, &states)
	return dir, states
}

func filesIn(t *testing.T, dir, suffix string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*", "*", "*"+suffix))
	require.NoError(t, err)
	return paths
}

func TestEachMomentOfAnEarlierPlaceIsRestored(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir, states := unpackPlace(t)
	from := place.Directory(dir)
	for _, want := range states {
		_, err := Verify(t.Context(), requireRestores(t, from, want), nil)
		require.NoError(t, err)
	}
	restore := func(until time.Time, entry uint64) (Restored, error) {
		return Restore(t.Context(), RestoreConfig{From: from, DataDir: t.TempDir(), Until: until, UntilEntry: entry})
	}
	early, err := restore(time.Time{}, states[2].Entry)
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(early.LeftOut), "revoke the token")
	erasure := early.LeftOut[len(early.LeftOut)-1]
	require.Contains(t, erasure.Text, "erase the event at position")

	before, err := restore(erasure.At.Add(-1), 0)
	require.NoError(t, err)
	require.Equal(t, erasure.Entry-1, before.Entry)
	require.Len(t, before.LeftOut, 1)
	after, err := restore(erasure.At, 0)
	require.NoError(t, err)
	require.Empty(t, after.LeftOut)

	_, err = restore(erasure.At.AddDate(-1, 0, 0), 0)
	require.ErrorContains(t, err, "begins later")
	_, err = restore(time.Time{}, 1e6)
	require.ErrorContains(t, err, "ends at entry")
}

func TestAnUndoWarnsIfItChangesAClosedMonth(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		config, _, clock := noonNode(t)
		backingUp(place.Directory(t.TempDir()))(&config)
		c := caller{t, startAlone(t, config)}
		warningsAt := func(moment copiedState) string {
			awaitCopied(t, c.n)
			r, err := Restore(t.Context(), RestoreConfig{From: config.BackupTo, DataDir: t.TempDir(), UntilEntry: moment.Entry})
			require.NoError(t, err)
			return strings.Join(r.Warnings, "\n")
		}
		c.want("PUT /meters/wallet", `{"topics":["usage"],"sum":"n","grants":"grant","zone":"Asia/Tokyo"}`, 201)
		c.want("PUT /meters/utc", `{"topics":["usage"],"sum":"n","grants":"other"}`, 201)
		beforeUsage := awaitCopied(t, c.n)
		c.want("POST /publish", usageJSON("march", `{"n":1}`, ""), 200)
		afterUsage := awaitCopied(t, c.n)
		require.Empty(t, warningsAt(beforeUsage))

		clock.Add(int64(21*day + 6*time.Hour)) // April has only begun in Tokyo
		c.want("POST /publish", usageJSON("april", `{"n":1}`, ""), 200)
		require.Regexp(t, "^the balance wallet has closed 2026-03.*twice.*$", warningsAt(beforeUsage))
		require.Empty(t, warningsAt(afterUsage))
	})
}

func TestEachFileOfAPlaceIsDamagedInTurn(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for kind, damage := range map[string]func(path string, data []byte) error{
		"removed": func(path string, _ []byte) error { return os.Remove(path) },
		"emptied": func(path string, _ []byte) error { return os.Truncate(path, 0) },
		"cut off": func(path string, data []byte) error { return os.Truncate(path, int64(len(data)-1)) },
		"changed": func(path string, data []byte) error {
			data[len(data)/2] ^= 1
			return os.WriteFile(path, data, 0o600)
		},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			dir, states := unpackPlace(t)
			paths, newestFull := filesIn(t, dir, ""), filesIn(t, dir, ".backup")[1]
			entryOf := func(path string) string { return filepath.Base(path)[:12] }
			for i, path := range paths {
				data, err := os.ReadFile(path)
				require.NoError(t, err)
				require.NoError(t, damage(path, slices.Clone(data)))
				c := RestoreConfig{From: place.Directory(dir), DataDir: t.TempDir()}
				r, err := Restore(t.Context(), c)
				switch {
				case entryOf(path) <= entryOf(newestFull): // it isn't needed, or the older full backup stands in
					require.NoError(t, err)
					require.Equal(t, states[len(states)-1], stateOf(r))
					isNamed := strings.Contains(fmt.Sprint(r.Warnings), filepath.Base(path))
					require.Equal(t, path == newestFull && kind != "removed", isNamed)
				case kind == "removed" && i == len(paths)-1: // nothing shows that it existed
					require.NoError(t, err)
					require.Equal(t, states[len(states)-2], stateOf(r))
				default:
					require.ErrorIs(t, err, oncelog.ErrCorrupt)
					require.ErrorContains(t, err, path[strings.LastIndex(path, "-"):])
					require.Equal(t, kind != "removed", strings.Contains(err.Error(), filepath.Base(path)))
					_, advice, _ := strings.Cut(err.Error(), "--log ")
					_, err = fmt.Sscanf(advice, "%s --until-entry %d", &c.Folder, &c.UntilEntry)
					require.NoError(t, err)
					r, err = Restore(t.Context(), c)
					require.NoError(t, err)
					require.Equal(t, entryOf(paths[i-1]), fmt.Sprintf("%012d", r.Entry))
				}
				require.NoError(t, os.WriteFile(path, data, 0o600))
			}
		})
	}
}

func TestARestoreComparesTheDigest(t *testing.T) {
	t.Parallel()
	dir, _ := unpackPlace(t)
	last := slices.Max(filesIn(t, dir, ".segment"))
	data, err := os.ReadFile(last)
	require.NoError(t, err)
	const digestOffset = 40
	data[digestOffset]++
	body := data[:len(data)-4]
	require.NoError(t, os.WriteFile(last, binary.BigEndian.AppendUint32(body, store.Checksum(body)), 0o600))
	_, err = Restore(t.Context(), RestoreConfig{From: place.Directory(dir), DataDir: t.TempDir()})
	require.ErrorContains(t, err, "but the cluster had sha256:")
}

func TestAnInterruptedRestoreCanBeRepeated(t *testing.T) {
	t.Parallel()
	dir, states := unpackPlace(t)
	c := RestoreConfig{From: place.Directory(dir), DataDir: t.TempDir()}
	killed := filepath.Join(t.TempDir(), "killed")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c.Progress = func(string, uint64, uint64) {
		if ctx.Err() == nil {
			copyWhileOpen(t, killed, c.DataDir)
			cancel()
		}
	}
	_, err := Restore(ctx, c)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorContains(t, Config{DataDir: killed}.CheckDirectory(), "run it again")

	// Nothing is removed from a directory into which someone has put a file.
	notes := filepath.Join(killed, "notes")
	require.NoError(t, os.WriteFile(notes, nil, 0o600))
	_, err = Restore(t.Context(), RestoreConfig{From: c.From, DataDir: killed})
	require.ErrorIs(t, err, datadir.ErrNotEmpty)
	require.NoError(t, os.Remove(notes))
	for _, c.DataDir = range []string{c.DataDir, killed} {
		r, err := Restore(t.Context(), c)
		require.NoError(t, err)
		require.Equal(t, states[len(states)-1], stateOf(r))
	}
}

// copyWhileOpen copies a data directory whose store is open. Pebble deletes obsolete files in the
// background, so the copy starts over if a file vanishes.
func copyWhileOpen(t *testing.T, to, from string) {
	t.Helper()
	var err error
	testenv.Eventually(t, func() bool {
		require.NoError(t, os.RemoveAll(to))
		err = os.CopyFS(to, os.DirFS(from))
		return !errors.Is(err, os.ErrNotExist)
	}, time.Minute, time.Millisecond, "a copy of ", from)
	require.NoError(t, err)
}

package export

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	// Each file's compressor is as large as the rest of the heap, and the tests write thousands of files.
	debug.SetGCPercent(2000)
	m.Run()
}

// inBothFormats runs a test for each format, in parallel.
func inBothFormats(t *testing.T, test func(*testing.T, Format)) {
	t.Helper()
	t.Parallel()
	for _, f := range []Format{JSONLines{}, Parquet{}} {
		t.Run(f.String(), func(t *testing.T) {
			t.Parallel()
			test(t, f)
		})
	}
}

// eventBytes returns the size of a fakeLog's event before compression.
func eventBytes(f Format) uint64 { return uint64(len(f.appendEvent(nil, &newLog("a").records[0]))) }

// nameIn returns the name of a file of a fakeLog's first day.
func nameIn(f Format, first uint64) string { return f.fileName(first, storedAt(first)) }

// topicA exports the topic a, with two events in a file.
func topicA(f Format) Options {
	o := Options{Format: f, Selection: Selection{Topics: []string{"a"}}, FileSize: 2 * eventBytes(f), OnFile: func(File) {}}
	if f == (Parquet{}) {
		o.Columns = []parquetfile.Column{{Name: "n", Field: "n", Type: "decimal18"}}
	}
	return o
}

// exported runs an export, and returns the positions in the finished files, which it moves away.
func exported(t *testing.T, log Log, d *fakeDisk, o Options) map[string][]uint64 {
	t.Helper()
	_, err := run(t.Context(), log, d, o)
	require.NoError(t, err)
	return bucket{}.take(t, d).positions(t)
}

// refused runs an export that must fail without changing anything, and returns the error.
func refused(t *testing.T, log Log, d *fakeDisk, o Options) error {
	t.Helper()
	before := d.contents(t)
	_, err := run(t.Context(), log, d, o)
	require.Error(t, err)
	require.Equal(t, before, d.contents(t))
	return err
}

func TestFilesAreNamedAfterTheFirstPositionThatTheyCover(t *testing.T) {
	t.Parallel()
	log, d, o := newLog("baabab"), newDisk(), topicA(JSONLines{})
	var files []File
	o.OnFile = func(f File) { files = append(files, f) }
	require.Equal(t, map[string][]uint64{
		"00000000000000000001.jsonl.gz": {2, 3}, "00000000000000000004.jsonl.gz": {5},
	}, exported(t, log, d, o))
	require.Equal(t, []File{
		{Name: jsonName(1), First: 1, Last: 3, LastEvent: 3, Events: 2},
		{Name: jsonName(4), First: 4, Last: 6, LastEvent: 5, Events: 1},
	}, files)

	log.publish("b")
	require.Empty(t, exported(t, log, d, o))
	log.publish("aa")
	o.FileSize = 1
	require.Equal(t, map[string][]uint64{jsonName(8): {8}, jsonName(9): {9}}, exported(t, log, d, o),
		"an event that is too large gets a file of its own")
}

func TestARunEndsAtTheNewestEventOfItsStart(t *testing.T) {
	t.Parallel()
	log := newLog("aa")
	log.before = func(uint64) { log.publish("a") }
	require.Equal(t, map[string][]uint64{jsonName(1): {1, 2}}, exported(t, log, newDisk(), topicA(JSONLines{})))
}

func TestAFileOfManyChunks(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		events := int(3 * chunkBytes / eventBytes(f))
		o := topicA(f)
		o.FileSize = 1 << 30
		positions := exported(t, newLog(strings.Repeat("a", events)), newDisk(), o)[nameIn(f, 1)]
		require.Len(t, positions, events)
		require.IsIncreasing(t, positions)
	})
}

// The disk fails at each of a run's steps, and then at some step of the next run. Finished files are
// moved away as soon as they appear, and new events arrive between the runs. Midnight passes, and the clock
// steps back over it once.
func TestEachEventIsInOneFileWhereverARunFails(t *testing.T) {
	testenv.Slow(t)
	inBothFormats(t, func(t *testing.T, f Format) {
		const (
			oneError = iota // such as a disk that is full for a moment
			killed
			powerFailure
		)
		// failAt runs an export that fails at a step, and reports whether the run had that many steps.
		failAt := func(log Log, d *fakeDisk, moved bucket, how, step int, random *rand.Rand) bool {
			steps := 0
			d.before = func() error {
				moved.take(t, d)
				if steps++; steps == step || steps > step && how != oneError {
					return syscall.ENOSPC
				}
				return nil
			}
			_, err := run(t.Context(), log, d, topicA(f))
			require.Equal(t, steps >= step, errors.Is(err, syscall.ENOSPC), "step %d: %v", step, err)
			if d.before = nil; how == powerFailure {
				moved.take(t, d)
				d.mem = d.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * random.IntN(2), RNG: random})
			}
			return steps >= step
		}
		for how := range 3 {
			for step, more := 1, true; more; step++ {
				for i := range testenv.Cases(12) {
					seed := (step + i) % 12 // so that even a few cases interrupt the next run at various steps
					random := rand.New(rand.NewPCG(uint64(step), uint64(seed)))
					log, d, moved := newLog("aabab", 0, 0, 0, 1, 1, 0, 1, 1), newDisk(), bucket{}
					more = failAt(log, d, moved, how, step, random)
					log.publish("ab")
					failAt(log, d, moved, powerFailure, seed+1, random)
					log.publish("a")
					_, err := run(t.Context(), log, d, topicA(f))
					require.NoError(t, err, "failure %d at step %d, seed %d", how, step, seed)
					require.Equal(t, []uint64{1, 2, 4, 6, 8}, moved.take(t, d).all(t), "failure %d at step %d, seed %d", how, step, seed)
					require.Len(t, d.contents(t), 1, "only the state is left")
				}
			}
		}
	})
}

func TestAnInterruptLeavesOnlyFinishedFiles(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d := newLog("aaaaa"), newDisk()
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		log.before = func(id uint64) {
			if id == 4 {
				interrupt()
			}
		}
		_, err := run(ctx, log, d, topicA(f))
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, []uint64{1, 2}, bucket{}.take(t, d).all(t))
		require.Len(t, d.contents(t), 1, "only the state is left")
		require.Equal(t, map[string][]uint64{nameIn(f, 3): {3, 4}, nameIn(f, 5): {5}}, exported(t, log, d, topicA(f)))
	})
}

func TestRetention(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d, o := newLog("aba"), newDisk(), topicA(f)
		log.removed["a"] = 1
		require.ErrorIs(t, refused(t, log, d, o), oncelog.ErrTrimmed, "the first run")
		o.Whole = 2
		require.Equal(t, map[string][]uint64{nameIn(f, 1): {3}}, exported(t, log, d, o))

		log.publish("ba")
		log.removed = map[string]uint64{"a": 3, "b": 4}
		require.Equal(t, map[string][]uint64{nameIn(f, 4): {5}}, exported(t, log, d, topicA(f)),
			"removed events that were exported, or that are of another topic, don't matter")

		log.publish("aaaa")
		log.before = func(id uint64) {
			if id == 7 {
				log.removed["a"] = 8
			}
		}
		_, err := run(t.Context(), log, d, o)
		require.ErrorContains(t, err, "between positions 7 and 8")
		require.Equal(t, []uint64{6}, bucket{}.take(t, d).all(t), "what was read before retention overtook the run")
		require.ErrorIs(t, refused(t, log, d, o), oncelog.ErrTrimmed, "an old --whole doesn't hide a new gap")
	})
}

func TestAnExportThatHasReachedItsEndIgnoresRetention(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d, o := newLog("aaaa"), newDisk(), topicA(f)
		o.Selection.Before = 3
		require.Equal(t, map[string][]uint64{nameIn(f, 1): {1, 2}}, exported(t, log, d, o))
		log.removed["a"] = 4
		require.Empty(t, exported(t, log, d, o))
	})
}

func TestRestores(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		// restored returns an export of the events 1 and 3 of 5, and their log after a restore.
		restored := func(last uint64) (*fakeLog, *fakeDisk) {
			log, d := newLog("ababb", -2, -2, -1), newDisk()
			exported(t, log, d, topicA(f))
			log.restore(last)
			log.publish("aa")
			return log, d
		}
		for last := uint64(3); last <= 5; last++ {
			log, d := restored(last)
			require.Equal(t, map[string][]uint64{nameIn(f, last+1): {last + 1, last + 2}}, exported(t, log, d, topicA(f)),
				"no exported event is lost")
			require.Empty(t, exported(t, log, d, topicA(f)), "the state has the new log")
		}

		log, d := restored(2)
		log.publish("aaaa")
		require.ErrorContains(t, refused(t, log, d, topicA(f)), "a new directory with --after 2,")

		other := newLog("aaaaaaa")
		other.lineage[0].Log = "other"
		require.ErrorContains(t, refused(t, other, d, topicA(f)), "check --targets")

		o := topicA(f)
		o.Log, o.Selection.After = "log-1", 4
		require.ErrorIs(t, refused(t, log, newDisk(), o), oncelog.ErrCursorAhead, "--after and --log in a first run")
	})
}

func TestTheAdviceAfterARestoreFitsTheLog(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		for _, eventsAreBack := range []bool{false, true} {
			log, d := newLog("ababa"), newDisk()
			kept(t, log, d, topicA(f))
			lost := slices.Clone(log.records[2:])
			log.restore(2)
			log.publish("bbb")
			if eventsAreBack {
				for i := range lost {
					lost[i].ProcessedAt = lost[i].ProcessedAt.Add(time.Hour)
				}
				copy(log.records[2:], lost)
			}
			advice, other := "export to a new directory", "--replayed"
			if eventsAreBack && f == (JSONLines{}) {
				advice, other = other, advice
			}
			files := d.contents(t)
			delete(files, stateName)
			withoutState := newDisk().write(t, files)
			for _, err := range []error{refused(t, log, d, topicA(f)), refused(t, log, withoutState, resuming(topicA(f)))} {
				require.ErrorContains(t, err, advice)
				require.NotContains(t, err.Error(), other)
				require.NotContains(t, err.Error(), HowToRewind)
			}
			if advice == "--replayed" {
				o := topicA(f)
				o.Replayed = true
				kept(t, log, d, o)
			}
		}
	})
}

func TestARestoreDuringARun(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d := newLog("abbb"), newDisk()
		log.before = func(id uint64) {
			if id == 2 {
				log.before = nil
				log.restore(1)
				log.publish("bba")
			}
		}
		require.ErrorIs(t, refused(t, log, d, topicA(f)), errLogChanged)
		require.Equal(t, map[string][]uint64{nameIn(f, 1): {1, 4}}, exported(t, log, d, topicA(f)))
	})
}

// The advice after a restore is to use a new directory, so nothing may stay hidden in the old one.
func TestACommittedFileAppearsEvenIfTheRunStops(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d := newLog("aa"), newDisk()
		_, err := run(t.Context(), log, d, topicA(f))
		require.NoError(t, err)
		require.NoError(t, d.Rename(nameIn(f, 1), draftName(1)))
		log.restore(1)
		_, err = run(t.Context(), log, d, topicA(f))
		require.ErrorContains(t, err, "--after 1")
		require.Equal(t, []uint64{1, 2}, bucket{}.take(t, d).all(t))
	})
}

func TestOnlyTheFirstRunResolvesItsStart(t *testing.T) {
	t.Parallel()
	log, d, o := newLog("aa"), newDisk(), topicA(JSONLines{})
	at := log.records[0].Timestamp
	o.Selection.After, o.Selection.Since, o.Selection.SinceAge = oncelog.Newest, at, "1h0m0s"
	require.Empty(t, exported(t, log, d, o))
	log.publish("a")
	o.Selection.Since = at.Add(24 * time.Hour)
	require.Equal(t, map[string][]uint64{jsonName(3): {3}}, exported(t, log, d, o))
}

func TestATokenMustAllowAllSelectedTopics(t *testing.T) {
	t.Parallel()
	log, d, o := newLog("ab"), newDisk(), topicA(JSONLines{})
	log.allowed = oncelog.TopicPatterns{"a", "b.*"}
	for _, topics := range [][]string{nil, {"a", "c"}, {"a*"}, {"b*"}} {
		o.Selection.Topics = topics
		require.ErrorContains(t, refused(t, log, d, o), "may only read the topics a, b.*", topics)
	}
	o.Selection.Topics = []string{"a", "b.x"}
	require.Len(t, exported(t, log, d, o), 1)
}

func TestSelectionsAreComparedInCanonicalForm(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, same := range [][2]Selection{
		{{}, {Topics: []string{"*", "a"}}},
		{{Topics: []string{"a", "b*"}}, {Topics: []string{"b.x", "b*", "a", "b.*", "a"}}},
		{{Where: []string{"a=1", "b>2"}}, {Where: []string{"b > 2", "a==1", "a=1"}}},
		{{Search: []string{"x", "y"}}, {Search: []string{"y", "x"}}},
		{{Until: at}, {Until: at.In(time.FixedZone("", 3600))}},
	} {
		require.Equal(t, same[0].Flags(), same[1].Flags())
	}
	different := []Selection{
		{},
		{Topics: []string{"a"}},
		{Topics: []string{"a*"}},
		{Topics: []string{"a", "b"}},
		{Topics: []string{"a,b"}},
		{EventID: "a"},
		{Source: "a"},
		{Where: []string{"a"}},
		{Where: []string{"a=1"}},
		{Where: []string{`a="1"`}},
		{Search: []string{"a"}},
		{After: 1},
		{After: oncelog.Newest},
		{Before: 1},
		{Since: at},
		{Since: at, SinceAge: "1h0m0s"},
		{Until: at},
	}
	for i, recorded := range different {
		log, d, o := newLog("ab"), newDisk(), topicA(JSONLines{})
		o.Selection = recorded
		exported(t, log, d, o)
		exported(t, log, d, o)
		for _, o.Selection = range different[:i] {
			require.ErrorAs(t, refused(t, log, d, o), new(*SelectionError), "%v and %v", recorded, o.Selection)
		}
	}
}

func TestAStateThatCannotBeTrusted(t *testing.T) {
	t.Parallel()
	for text, says := range map[string]string{
		"":                                     "is missing or older",
		`{"format":1,"log":"log-1"}`:           "is missing or older",
		`{"format":1,"log":"log-1","position"`: "is corrupted",
		`{}`:                                   "is corrupted",
		`{"format":3,"position":"new"}`:        "has format 3",
	} {
		log, d := newLog("aa"), newDisk()
		_, err := run(t.Context(), log, d, topicA(JSONLines{}))
		require.NoError(t, err)
		require.NoError(t, d.Remove(stateName))
		if text != "" {
			f, err := d.Create(stateName)
			require.NoError(t, err)
			_, err = fmt.Fprint(f, text)
			require.NoError(t, errors.Join(err, f.Close()))
		}
		require.ErrorContains(t, refused(t, log, d, topicA(JSONLines{})), says, text)
	}
}

func TestOneExportAtATime(t *testing.T) {
	t.Parallel()
	log, o := newLog("aaa"), topicA(JSONLines{})
	o.Dir = filepath.Join(t.TempDir(), "lake", "a")
	log.before = func(id uint64) {
		_, err := Run(t.Context(), newLog("aaa"), o)
		require.ErrorIs(t, err, ErrBusy)
		entries, err := os.ReadDir(o.Dir)
		require.NoError(t, err)
		for _, e := range entries {
			isFinished := id == 4 && e.Name() == jsonName(1)
			require.Equal(t, isFinished, strings.Contains(e.Name(), ".jsonl"), e.Name())
			require.Equal(t, isFinished, e.Name()[0] != '.', e.Name())
		}
	}
	end, err := Run(t.Context(), log, o)
	require.NoError(t, err)
	require.Equal(t, Position{"log-1", 3}, end)
	_, err = Run(t.Context(), newLog("aaa"), o)
	require.NoError(t, err, "the lock is released")
}

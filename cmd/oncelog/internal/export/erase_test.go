package export

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/gzip"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
)

func noProgress(string, uint64, uint64) {}

// fileSetOn is OpenFileSet for a disk in memory.
func fileSetOn(t *testing.T, d *fakeDisk) (*FileSet, error) {
	set := &FileSet{FileSetOptions: FileSetOptions{OnProgress: noProgress}}
	if err := set.addFiles(t.Context(), d); err != nil {
		return nil, err
	}
	return set, set.tidy(t.Context())
}

func search(t *testing.T, set *FileSet, q oncelog.Query, ids ...uint64) (*Erasure, error) {
	e, err := set.NewErasure(q, ids)
	require.NoError(t, err)
	return e, e.Search(t.Context(), func(*oncelog.Record) {})
}

func eraseOn(t *testing.T, d *fakeDisk, q oncelog.Query, ids ...uint64) error {
	set, err := fileSetOn(t, d)
	if err != nil {
		return err
	}
	e, err := search(t, set, q, ids...)
	if err != nil {
		return err
	}
	return e.Erase(t.Context(), func(ErasedFile) {})
}

// failFrom makes a step and all later ones fail, as if the process was killed there.
func (d *fakeDisk) failFrom(step int) {
	d.before = func() error {
		if step--; step <= 0 {
			return syscall.EIO
		}
		return nil
	}
}

// finished returns the files that engines see.
func (d *fakeDisk) finished(t *testing.T) bucket {
	files := d.contents(t)
	maps.DeleteFunc(files, func(name, _ string) bool { return !filePattern.MatchString(name) })
	return files
}

// left is like all, but accepts files that an erasure has emptied.
func (b bucket) left(t *testing.T) []uint64 {
	filled := maps.Clone(b)
	maps.DeleteFunc(filled, func(name, content string) bool {
		_, _, err := contents{finished{name: name}, strings.NewReader(content)}.describe()
		return errors.Is(err, errEmptied)
	})
	return filled.all(t)
}

// The erasure empties the first file, skips the second, and takes the last event of the newest.
func TestAnErasureIsKilledAtEachStep(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, exported := newLog("aaaaaa", 0, 0, 1, 1, 1, 1), newDisk()
		kept(t, log, exported, topicA(f))
		before := exported.finished(t)
		log.publish("a")
		for step, more := 1, true; more; step++ {
			for _, unsynced := range []int{0, 50, 100} { // with 100, only the process dies
				random := rand.New(rand.NewPCG(uint64(step), 1))
				crash := vfs.CrashCloneCfg{UnsyncedDataPercent: unsynced, RNG: random}
				d := &fakeDisk{mem: exported.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: random})}
				d.failFrom(step)
				more = eraseOn(t, d, oncelog.Query{}, 1, 2, 6) != nil
				d = &fakeDisk{mem: d.mem.CrashClone(crash)}
				require.Subset(t, d.finished(t).left(t), []uint64{3, 4, 5}, "step %d", step)
				if more {
					if step%2 == 0 {
						kept(t, log, d, topicA(f)) // the timer may come first
					}
					require.NoError(t, eraseOn(t, d, oncelog.Query{}, 1, 2, 6), "step %d", step)
				}
				require.NotContains(t, d.contents(t), rewriteName, "step %d", step)

				kept(t, log, d, topicA(f))
				after := d.finished(t)
				require.Equal(t, []uint64{3, 4, 5, 7}, after.left(t), "step %d", step)
				require.Subset(t, slices.Collect(maps.Keys(after)), slices.Collect(maps.Keys(before)))
				require.Len(t, d.contents(t), len(after)+1, "the only other file is the state")
			}
		}
	})
}

// A draft that the state has committed will appear, and any other draft still has the events on the disk.
func TestAnErasureReachesWhatAKilledExportHasLeft(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		committedDrafts := 0
		for step, more := 1, true; more; step++ {
			log, d := newLog("aaaa"), newDisk()
			d.failFrom(step)
			_, err := run(t.Context(), log, d, topicA(f))
			more, d.before = err != nil, nil

			log.records[0].Topic, log.records[2].Topic = "erased", "erased"
			require.NoError(t, eraseOn(t, d, oncelog.Query{}, 1, 3))
			for name, content := range d.contents(t) {
				if draftPattern.MatchString(name) {
					committedDrafts++
					require.Len(t, bucket{nameIn(f, 1): content}.all(t), 1, "step %d", step)
				}
			}
			kept(t, log, d, topicA(f))
			require.Equal(t, []uint64{2, 4}, d.finished(t).all(t), "step %d", step)
		}
		require.Positive(t, committedDrafts)
	})
}

func TestAnErasureWithoutAMatchChangesNothing(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		d := newDisk()
		kept(t, newLog("aaa"), d, topicA(f))
		d.failFrom(1)
		require.NoError(t, eraseOn(t, d, oncelog.Query{Where: []string{"n=1"}}))
	})
}

func TestAnErasureDeletesInterruptedUploads(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		d := newDisk()
		kept(t, newLog("aaaa"), d, topicA(f))
		first, second := nameIn(f, 1), nameIn(f, 3)
		hidden := path.Join(path.Dir(first), "."+path.Base(first))
		content := d.contents(t)[first]
		d.write(t, map[string]string{
			hidden + ".partial": content, hidden + ".new": content[:9], first + ".1a2b3c4d.partial": content,
			"notes.partial": "", "upload.parquet": "",
		})
		require.NoError(t, d.Rename(second, replacementName(second)))

		set, err := fileSetOn(t, d)
		require.NoError(t, err)
		require.Equal(t, []string{"upload.parquet"}, set.Ignored)
		require.ElementsMatch(t, []string{stateName, first, second, "notes.partial", "upload.parquet"},
			slices.Collect(maps.Keys(d.contents(t))))

		require.NoError(t, d.Remove(first))
		_, err = fileSetOn(t, d.write(t, map[string]string{replacementName(first): content[:len(content)-4]}))
		require.ErrorContains(t, err, "is cut off")
		require.NotContains(t, d.contents(t), first)
	})
}

func TestResumingAfterAnErasure(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d, o := newLog("aaaa"), newDisk(), resuming(topicA(f))
		kept(t, log, d, topicA(f))
		require.NoError(t, eraseOn(t, d, oncelog.Query{After: 1}))
		for i := range log.records[1:] {
			log.records[1+i].Topic = "erased"
		}
		log.publish("a")
		require.NoError(t, d.Remove(stateName))
		require.ErrorContains(t, refused(t, log, d, o), nameIn(f, 3)+" has no events left; move it elsewhere")
		require.NoError(t, d.Remove(nameIn(f, 3)))
		kept(t, log, d, o)
		require.Equal(t, []uint64{1, 5}, d.finished(t).all(t))
	})
}

func TestAFileThatChangesAfterTheSearchIsLeftAlone(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		d := newDisk()
		kept(t, newLog("aa"), d, topicA(f))
		set, err := fileSetOn(t, d)
		require.NoError(t, err)
		e, err := search(t, set, oncelog.Query{}, 1)
		require.NoError(t, err)
		require.NoError(t, eraseOn(t, d, oncelog.Query{}, 2))
		before := d.contents(t)
		require.ErrorIs(t, e.Erase(t.Context(), func(ErasedFile) {}), errChanged)
		require.Equal(t, before, d.contents(t))
	})
}

func TestASearchFailsIfAFileCannotShowWhatIsSelected(t *testing.T) {
	t.Parallel()
	log, d, o := newLog("a"), newDisk(), topicA(Parquet{})
	var err error
	o.Columns, err = parquetfile.ParseColumns("usd=n:decimal", "never")
	require.NoError(t, err)
	kept(t, log, d, o)
	at := log.records[0].Timestamp // a nanosecond after the file's time
	require.ErrorContains(t, eraseOn(t, d, oncelog.Query{Since: at}), "has only microseconds")
	require.ErrorContains(t, eraseOn(t, d, oncelog.Query{Until: at}), "has only microseconds")
	require.ErrorContains(t, eraseOn(t, d, oncelog.Query{Where: []string{"usd>0"}}), "the column usd holds a field with another name")
	for _, q := range []oncelog.Query{
		{Since: at.Add(time.Microsecond)}, {Until: at, Source: "other"}, {Where: []string{"payload.usd>0"}}, {Where: []string{"never=1"}},
	} {
		require.NoError(t, eraseOn(t, d, q))
	}
	require.Equal(t, []uint64{1}, d.finished(t).all(t))

	var lines bytes.Buffer
	w := gzip.NewWriter(&lines)
	line, _, _ := strings.Cut(string(JSONLines{}.appendEvent(nil, &log.records[0])), `,"payload"`)
	_, err = io.WriteString(w, line+"}\n")
	require.NoError(t, errors.Join(err, w.Close()))
	for content, says := range map[string]string{lines.String(): "without all its fields", "": "is cut off"} {
		require.ErrorContains(t, eraseOn(t, newDisk().write(t, map[string]string{jsonName(1): content}), oncelog.Query{}), says)
	}
}

func TestAnErasureKeepsExportsOutAndKeepsPermissions(t *testing.T) {
	t.Parallel()
	log, o := newLog("aa"), topicA(JSONLines{})
	o.Dir = t.TempDir()
	_, err := Run(t.Context(), log, o)
	require.NoError(t, err)
	file := filepath.Join(o.Dir, jsonName(1))
	require.NoError(t, os.Chmod(file, 0o640))
	const other = 4711
	ownerErr := os.Chown(file, other, other) // only root may do this

	options := FileSetOptions{Place: o.Dir, OnProgress: noProgress}
	log.publish("a")
	log.before = func(uint64) {
		_, err := OpenFileSet(t.Context(), options)
		require.ErrorIs(t, err, ErrBusy)
	}
	_, err = Run(t.Context(), log, o)
	require.NoError(t, err)

	set, err := OpenFileSet(t.Context(), options)
	require.NoError(t, err)
	defer set.Close()
	_, err = Run(t.Context(), log, o)
	require.ErrorIs(t, err, ErrBusy)
	e, err := search(t, set, oncelog.Query{}, 1)
	require.NoError(t, err)
	require.NoError(t, e.Erase(t.Context(), func(ErasedFile) {}))
	require.EqualValues(t, 1, e.Found)
	info, err := os.Stat(file)
	require.NoError(t, err)
	require.EqualValues(t, 0o640, info.Mode().Perm())
	if owner := info.Sys().(*syscall.Stat_t); ownerErr == nil {
		require.Equal(t, []uint32{other, other}, []uint32{owner.Uid, owner.Gid})
	}
}

func TestOneMachineRunsOneErasureInARemote(t *testing.T) {
	t.Parallel()
	first, err := newRemoteShelf("test:one")
	require.NoError(t, err)
	defer first.close()
	_, err = newRemoteShelf("test:one/")
	require.ErrorIs(t, err, ErrBusy)
	second, err := newRemoteShelf("test:other")
	require.NoError(t, err)
	second.close()
	require.DirExists(t, first.temporary.Name())
	require.NoDirExists(t, second.temporary.Name())
}

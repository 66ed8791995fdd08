package export

import (
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
)

// kept runs an export whose files stay in the directory.
func kept(t *testing.T, log Log, d *fakeDisk, o Options) {
	t.Helper()
	_, err := run(t.Context(), log, d, o)
	require.NoError(t, err)
}

func TestParquetFilesEndAtMidnightInUTC(t *testing.T) {
	t.Parallel()
	log, o := newLog("aaaaa"), topicA(Parquet{})
	o.FileSize = 1 << 20
	midnight := time.Date(2027, 1, 1, 9, 0, 0, 0, time.FixedZone("", 9*3600))
	for i, offset := range []time.Duration{-24 * time.Hour, -1, 0, -1, 1} {
		log.records[i].ProcessedAt = midnight.Add(offset)
	}
	require.Equal(t, map[string][]uint64{
		"processed_date=2026-12-31/00000000000000000001.parquet": {1, 2},
		"processed_date=2027-01-01/00000000000000000003.parquet": {3},
		"processed_date=2026-12-31/00000000000000000004.parquet": {4},
		"processed_date=2027-01-01/00000000000000000005.parquet": {5},
	}, exported(t, log, newDisk(), o))
}

// A run is killed at each step, and the power fails after the next run. Only files that stay can show
// that their folder wasn't synced.
func TestFilesThatStaySurviveAPowerFailure(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		for step, more := 1, true; more; step++ {
			log, d, steps := newLog("aa", 0, 1), newDisk(), 0
			d.before = func() error {
				if steps++; steps >= step {
					return syscall.EIO
				}
				return nil
			}
			_, err := run(t.Context(), log, d, topicA(f))
			more, d.before = err != nil, nil
			kept(t, log, d, topicA(f))
			d.mem = d.mem.CrashClone(vfs.CrashCloneCfg{RNG: rand.New(rand.NewPCG(1, 1))})
			require.Equal(t, []uint64{1, 2}, bucket{}.take(t, d).all(t), "step %d", step)
		}
	})
}

func TestRetentionOvertakesARunAtMidnight(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log := newLog("aaaaa", 0, 1, 1, 2, 3)
		o, b := toBucket(f)
		o.AcceptGap, o.OnGap = true, func(*oncelog.TrimmedError) {}
		log.before = func(id uint64) {
			if id == 3 {
				log.removed["a"] = 4
			}
		}
		kept(t, log, b.disk, o)
		require.Equal(t, []uint64{1, 2, 5}, b.all(t))
		names, err := b.disk.Names(top)
		require.NoError(t, err)
		require.Equal(t, []string{stateName}, names, "no empty folder is left")
	})
}

func TestAnExportHasOneFormat(t *testing.T) {
	t.Parallel()
	for f, other := range map[Format]Format{JSONLines{}: Parquet{}, Parquet{}: JSONLines{}} {
		log, wrong, advice := newLog("aa"), resuming(topicA(other)), "continue it with --format "+f.String()
		o, b := toBucket(f)
		kept(t, log, b.disk, o)
		require.ErrorContains(t, refused(t, log, b.disk, wrong), advice, "the state")
		require.ErrorContains(t, refused(t, log, newDisk().write(t, b.bucket), wrong), advice, "the files")
		wrong.Bucket = b
		require.ErrorContains(t, refused(t, log, newDisk(), wrong), advice, "the bucket")
	}
}

func TestOneNumberInTwoFolders(t *testing.T) {
	t.Parallel()
	log := newLog("aa")
	o, b := toBucket(Parquet{})
	kept(t, log, b.disk, o)
	const name = "processed_date=2027-01-01/00000000000000000001.parquet"
	b.disk.write(t, map[string]string{name: ""})
	require.ErrorContains(t, refused(t, log, b.disk, o), "both cover position 1")
	require.NoError(t, b.Move(t.Context(), "", name))
	require.ErrorContains(t, refused(t, log, b.disk, resuming(o)), "both cover position 1")
}

func TestColumnsCanOnlyBeAppended(t *testing.T) {
	t.Parallel()
	var added []string
	with := func(texts ...string) Options {
		columns, err := parquetfile.ParseColumns(texts...)
		require.NoError(t, err)
		o := topicA(Parquet{})
		o.Columns, o.OnNewColumn = columns, func(name string) { added = append(added, name) }
		return o
	}
	log, d := newLog("b"), newDisk()
	kept(t, log, d, with("typo")) // only a file fixes a column
	log.publish("a")
	kept(t, log, d, with("n:decimal", "a"))
	kept(t, log, d, with("n=n:decimal18", "a:string", "typo"))
	require.ErrorContains(t, refused(t, log, d, with("n:decimal", "a=b")), "repeat them")

	lost := newDisk().write(t, d.contents(t))
	require.NoError(t, lost.Remove(stateName))
	resumed := newDisk().write(t, lost.contents(t))
	kept(t, log, resumed, resuming(with("n:decimal", "a")))
	require.ErrorContains(t, refused(t, log, resumed, with("n:decimal", "a=b")), "repeat them")

	log.publish("aaa")
	for _, d := range []*fakeDisk{d, lost} {
		for _, wrong := range [][]string{{}, {"n:decimal"}, {"n:decimal6", "a"}, {"a", "n:decimal"}, {"n:decimal", "b", "a"}} {
			require.ErrorContains(t, refused(t, log, d, resuming(with(wrong...))), "recorded: --column n:decimal18 --column a:string")
		}
		kept(t, log, d, resuming(with("n:decimal", "a", "b:boolean")))
		require.ErrorContains(t, refused(t, log, d, with("n:decimal", "a")), "repeat them")
	}
	require.Equal(t, []string{"b", "b"}, added, "one note in each directory")
}

func TestAFileThatAnErasureHasEmptiedBlocksNoLaterMove(t *testing.T) {
	t.Parallel()
	log := newLog("a")
	o, b := toBucket(Parquet{})
	kept(t, log, b.disk, o)
	var empty strings.Builder
	w, err := parquetfile.NewWriter(&empty, o.Columns)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	for name := range b.bucket {
		b.bucket[name] = empty.String()
	}
	log.publish("a")
	kept(t, log, b.disk, topicA(Parquet{})) // like a run that is killed before its move
	kept(t, log, b.disk, o)
	require.Len(t, b.bucket, 2)
}

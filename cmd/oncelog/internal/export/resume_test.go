package export

import (
	"errors"
	"io"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// toBucket returns the options of topicA with an empty bucket.
func toBucket(f Format) (Options, *fakeBucket) {
	o, b := topicA(f), &fakeBucket{bucket: bucket{}, disk: newDisk()}
	o.Bucket, o.OnMove = b, func(string) {}
	return o, b
}

func resuming(o Options) Options {
	o.Resume = true
	return o
}

func (d *fakeDisk) write(t *testing.T, files map[string]string) *fakeDisk {
	t.Helper()
	for name, content := range files {
		require.NoError(t, d.MkdirAll(path.Dir("/"+name), 0o777))
		f, err := d.Create(name)
		require.NoError(t, err)
		_, err = io.WriteString(f, content)
		require.NoError(t, errors.Join(err, f.Close()))
	}
	return d
}

func TestResumingAfterTheBucketsLastEvent(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		for name, left := range map[string]func(older map[string]string) map[string]string{
			"lost":      func(map[string]string) map[string]string { return nil },
			"set back":  func(older map[string]string) map[string]string { return older },
			"corrupted": func(map[string]string) map[string]string { return map[string]string{stateName: "{"} },
		} {
			log := newLog("b", 0, 0, 1, 0, 1, 1, 2)
			o, b := toBucket(f)
			exported(t, log, b.disk, o) // so a new export's first file has a name that the bucket lacks
			older := b.disk.contents(t)
			log.publish("aaab")
			exported(t, log, b.disk, o)
			log.publish("aa")

			b.disk = newDisk().write(t, left(older))
			require.ErrorContains(t, refused(t, log, b.disk, o), "run once with --resume", name)
			for _, o := range []Options{resuming(o), resuming(o), o} {
				require.Empty(t, exported(t, log, b.disk, o), name)
				require.Equal(t, []uint64{2, 3, 4, 6, 7}, b.all(t), name)
			}
		}
	})
}

func TestTheBucketHasNoHoleBeforeItsNewestFile(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log := newLog("aaaaaa")
		o, b := toBucket(f)
		_, err := run(t.Context(), log, b.disk, topicA(f))
		require.NoError(t, err)
		b.failing = nameIn(f, 3)
		_, err = run(t.Context(), log, b.disk, o)
		require.ErrorContains(t, err, "the bucket rejects")
		b.disk, b.failing = newDisk(), ""
		exported(t, log, b.disk, resuming(o))
		require.Equal(t, []uint64{1, 2, 3, 4, 5, 6}, b.all(t))
	})
}

func TestFilesOfAnExportThatStartedOverStayOutOfTheBucket(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log := newLog("b", 0, 0, 1, 0, 1, 1, 2)
		o, b := toBucket(f)
		exported(t, log, b.disk, o)
		log.publish("aaa")
		exported(t, log, b.disk, o)
		b.disk = newDisk()
		log.publish("aaaa")
		_, err := run(t.Context(), log, b.disk, topicA(f))
		require.NoError(t, err)
		require.ErrorContains(t, refused(t, log, b.disk, o), "empty the directory and run once with --resume")
		require.Equal(t, []uint64{2, 3, 4}, b.all(t))
	})
}

func TestResumingChecksTheNewestFile(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d, o := newLog("aab"), newDisk(), resuming(topicA(f))
		require.ErrorContains(t, refused(t, log, d, o), "can't find the newest exported file")
		_, err := run(t.Context(), log, d, topicA(f))
		require.NoError(t, err)
		require.NoError(t, d.Remove(stateName))
		file := d.contents(t)[nameIn(f, 1)]

		cutOff := newDisk().write(t, map[string]string{nameIn(f, 1): file[:len(file)-4]})
		require.ErrorContains(t, refused(t, log, cutOff, o), "is cut off")
		other := o
		other.Selection.Topics = []string{"b"}
		require.ErrorContains(t, refused(t, log, d, other), "which this export doesn't select")
		other = o
		other.Selection.SinceAge = "1h0m0s"
		require.ErrorContains(t, refused(t, log, d, other), "give the time that it meant")

		restored := newLog("a")
		restored.restore(1)
		for _, topics := range []string{"", "a"} {
			restored.publish(topics) // the same key at the same position says nothing about earlier events
			require.ErrorContains(t, refused(t, restored, d, o), "doesn't have the last event")
		}
		unrelated := newLog("bbb")
		unrelated.removed["b"] = 2
		require.ErrorContains(t, refused(t, unrelated, d, o), "doesn't have the last event")

		log.publish("a")
		log.removed["a"] = 2
		require.Equal(t, map[string][]uint64{nameIn(f, 1): {1, 2}, nameIn(f, 3): {4}}, exported(t, log, d, o))
	})
}

func TestAcceptingAGapThatKeepsGrowing(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d, o := newLog("aaaaaaaa"), newDisk(), topicA(f)
		log.removed["a"] = 1
		err := refused(t, log, d, o)
		require.ErrorContains(t, err, "If you have exported before")
		require.ErrorContains(t, err, "to rewind the export, put them back", "a rewind can leave no file")

		var gaps [][2]uint64
		o.AcceptGap, o.OnGap = true, func(gap *oncelog.TrimmedError) { gaps = append(gaps, [2]uint64{gap.From, gap.First}) }
		log.removed["a"] = 2
		log.before = func(id uint64) {
			if id == 4 {
				log.removed["a"] = 6
			}
		}
		require.Equal(t, map[string][]uint64{nameIn(f, 1): {3}, nameIn(f, 4): {7, 8}}, exported(t, log, d, o))
		require.Equal(t, [][2]uint64{{1, 3}, {4, 7}}, gaps)
	})
}

func TestTwoRestoresOfOneBackup(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d, o := newLog("a"), newDisk(), topicA(f)
		exported(t, log, d, o)
		log.publish("ab")
		restore := log.backup()
		restore()
		log.publish("bb")
		require.Equal(t, map[string][]uint64{nameIn(f, 2): {2}}, exported(t, log, d, o))
		restore()
		require.Empty(t, exported(t, log, d, o))
		restore()
		log.publish("a")
		require.Equal(t, map[string][]uint64{nameIn(f, 4): {4}}, exported(t, log, d, o))

		restore()
		log.publish("a")
		require.ErrorContains(t, refused(t, log, d, o), "--resume", "now an exported event is lost")
	})
}

// An export that began after the first restore doesn't know the backup's log, and neither does 0.3.0's.
func TestTwoRestoresOfALogThatTheExportNeverSaw(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log := newLog("aa", 0, 1, 2)
		o, b := toBucket(f)
		restore := log.backup()
		restore()
		log.publish("b")
		exported(t, log, b.disk, o)
		restore()
		log.publish("a")
		require.ErrorContains(t, refused(t, log, b.disk, o), "run once with --resume")
		exported(t, log, b.disk, resuming(o))
		require.Equal(t, []uint64{1, 2, 3}, b.all(t))

		restore()
		require.ErrorContains(t, refused(t, log, b.disk, resuming(o)), "the number of events in the backup")
	})
}

func TestResumingInAnEmptyPlaceWarns(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log := newLog("aa", 0, 1, 2)
		o, b := toBucket(f)
		var warned []string
		o.Place, o.OnSplit = "s3:bucket/usage", func(earlier string) { warned = append(warned, earlier) }
		exported(t, log, b.disk, o)
		o.Place = "s3:bucket/moved"
		exported(t, log, b.disk, resuming(o))
		require.Empty(t, warned, "the new place has the files")
		o.Place, b.bucket = "s3:bucket/empty", bucket{}
		exported(t, log, b.disk, resuming(o))
		require.Equal(t, []string{"s3:bucket/moved"}, warned)
	})
}

func TestAMistypedPlaceGetsNoFile(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log := newLog("aa", 0, 1, 2)
		o, b := toBucket(f)
		o.Place = "s3:bucket/usage"
		exported(t, log, b.disk, o)
		log.publish("a")
		other := o
		other.Place = "s3:bucket/usgae"
		require.ErrorContains(t, refused(t, log, b.disk, other), "moves its files to s3:bucket/usage, not s3:bucket/usgae")
		require.Equal(t, []uint64{1, 2}, b.all(t))
		exported(t, log, b.disk, resuming(other))
		exported(t, log, b.disk, other)
		require.Equal(t, []uint64{1, 2, 3}, b.all(t))
	})
}

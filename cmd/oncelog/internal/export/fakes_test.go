package export

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/pin"
)

// fakeLog is a log whose topics have one letter each.
type fakeLog struct {
	records  []oncelog.Record
	lineage  pin.Lineage
	restores int
	// days has how many days later the events at the first positions are stored.
	days []int
	// removed has the position of each topic's last event that retention has removed.
	removed map[string]uint64
	allowed oncelog.TopicPatterns
	// keyHorizon is set if the keys of removed events have expired.
	keyHorizon time.Time
	// before is called before a read gets to a position.
	before func(id uint64)
}

func newLog(topics string, days ...int) *fakeLog {
	l := &fakeLog{lineage: pin.Lineage{{Log: "log-1", Last: math.MaxUint64}}, removed: map[string]uint64{}, days: days}
	l.publish(topics)
	return l
}

// storedAt returns when an event is stored, unless a test moves it to another day. Parquet rounds that time.
func storedAt(id uint64) time.Time { return time.Unix(1e9+int64(id), 999).UTC() }

// publish adds an event for each letter. Up to position 9, their lines have the same length.
func (l *fakeLog) publish(topics string) {
	for _, topic := range topics {
		id, at := uint64(len(l.records)+1), time.Unix(1e9, 1).UTC()
		l.records = append(l.records, oncelog.Record{ID: id, ProcessedAt: storedAt(id).Add(time.Duration(l.restores) * time.Second), Event: oncelog.Event{
			Topic: string(topic), EventID: fmt.Sprint(id), Source: l.lineage.Own(), Timestamp: at,
			Payload: []byte(`{"n":0.10000000000000000001}`),
		}})
		if r := &l.records[id-1]; int(id) <= len(l.days) {
			r.ProcessedAt = r.ProcessedAt.AddDate(0, 0, l.days[id-1])
		}
	}
}

// restore continues the log under a new id after a position.
func (l *fakeLog) restore(last uint64) {
	l.records, l.lineage[len(l.lineage)-1].Last = l.records[:last], last
	l.restores++
	l.lineage = append(l.lineage, pin.Ancestor{Log: fmt.Sprint("log-", l.restores+1), Last: math.MaxUint64})
}

// backup returns a function that restores the log as it is now.
func (l *fakeLog) backup() (restore func()) {
	records, lineage := slices.Clone(l.records), slices.Clone(l.lineage)
	return func() {
		l.records, l.lineage = slices.Clone(records), slices.Clone(lineage)
		l.restore(uint64(len(records)))
	}
}

func (l *fakeLog) Events(ctx context.Context, q oncelog.Query, _ oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	selects := func(topic string) bool { return len(q.Topics) == 0 || slices.Contains(q.Topics, topic) }
	return func(yield func(oncelog.Record, error) bool) {
		for id := q.After + 1; ; id++ {
			if l.before != nil {
				l.before(id)
			}
			err := ctx.Err()
			for topic, last := range l.removed {
				if selects(topic) && q.Whole > 0 && last >= max(id, q.Whole) {
					err = &oncelog.TrimmedError{From: max(id, q.Whole), First: last + 1}
				}
			}
			if err != nil {
				yield(oncelog.Record{}, err)
			}
			if err != nil || id >= q.Before || id > uint64(len(l.records)) {
				return
			}
			r := l.records[id-1]
			if selects(r.Topic) && id > l.removed[r.Topic] && !r.Timestamp.Before(q.Since) && !yield(r, nil) {
				return
			}
		}
	}
}

func (l *fakeLog) Event(_ context.Context, id uint64) (oncelog.Record, error) {
	return l.find(func(r oncelog.Record) bool { return r.ID == id })
}

func (l *fakeLog) EventByKey(_ context.Context, key oncelog.Key) (oncelog.Record, error) {
	record, err := l.find(func(r oncelog.Record) bool { return r.Key() == key })
	if err != nil && !l.keyHorizon.IsZero() {
		err = &oncelog.TrimmedError{KeyHorizon: l.keyHorizon}
	}
	return record, err
}

func (l *fakeLog) find(matches func(oncelog.Record) bool) (oncelog.Record, error) {
	i := slices.IndexFunc(l.records, matches)
	switch {
	case i < 0:
		return oncelog.Record{}, oncelog.ErrNotFound
	case l.records[i].ID <= l.removed[l.records[i].Topic]:
		return oncelog.Record{}, oncelog.ErrTrimmed
	}
	return l.records[i], nil
}

func (l *fakeLog) Aggregate(_ context.Context, a oncelog.Aggregation, c oncelog.Consistency) (oncelog.Totals, error) {
	totals := oncelog.Totals{Log: l.lineage.Own(), Through: uint64(len(l.records))}
	if a.After == oncelog.Newest {
		return totals, nil
	}
	if err := l.lineage.Check(pin.Place{Log: a.Log, Read: a.After, Seen: a.After}, c); err != nil {
		return oncelog.Totals{}, err
	}
	if a.After > totals.Through {
		return oncelog.Totals{}, l.lineage.AheadError(totals.Through, a.After)
	}
	return totals, nil
}

func (l *fakeLog) AllowedTopics(context.Context) (oncelog.TopicPatterns, error) {
	return l.allowed, nil
}

// fakeDisk is a directory in memory that can lose what isn't synced.
type fakeDisk struct {
	mem *vfs.MemFS
	// before is called before each change, which doesn't happen if it returns an error.
	before func() error
}

func newDisk() *fakeDisk { return &fakeDisk{mem: vfs.NewCrashableMem()} }

func (d *fakeDisk) change(do func() error) error {
	if d.before != nil {
		if err := d.before(); err != nil {
			return err
		}
	}
	return do()
}

func (d *fakeDisk) Create(name string) (_ file, err error) {
	f := fakeFile{disk: d}
	err = d.change(func() (err error) {
		if _, err := d.mem.Stat(name); err == nil {
			return fmt.Errorf("%s exists", name)
		}
		f.File, err = d.mem.Create(name, vfs.WriteCategoryUnspecified)
		return err
	})
	return f, err
}

func (d *fakeDisk) CreateLike(name, _ string) (file, error) { return d.Create(name) }

func (d *fakeDisk) OpenToRead(name string) (readable, error) {
	content, err := d.ReadFile(name)
	return sizedFile{io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content))), io.NopCloser(nil)}, err
}

func (d *fakeDisk) ReadFile(name string) ([]byte, error) {
	f, err := d.mem.Open(name)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(f)
	return text, errors.Join(err, f.Close())
}

func (d *fakeDisk) Rename(from, to string) error {
	return d.change(func() error { return d.mem.Rename(from, to) })
}

func (d *fakeDisk) Remove(name string) error {
	return d.change(func() error { return d.mem.Remove(name) })
}

func (d *fakeDisk) MkdirAll(folder string, mode fs.FileMode) error {
	return d.change(func() error { return d.mem.MkdirAll(folder, mode) })
}

func (d *fakeDisk) Names(folder string) ([]string, error) { return d.mem.List(path.Join("/", folder)) }

func (d *fakeDisk) Sync(folder string) error {
	return d.change(func() error {
		dir, err := d.mem.OpenDir(path.Join("/", folder))
		if err != nil {
			return err
		}
		return errors.Join(dir.Sync(), dir.Close())
	})
}

// contents returns the content of each file by its name.
func (d *fakeDisk) contents(t *testing.T) map[string]string {
	t.Helper()
	names, err := directory{d}.allNames()
	require.NoError(t, err)
	files := make(map[string]string)
	for _, name := range names {
		if strings.HasPrefix(path.Base(name), folderPrefix) {
			continue
		}
		text, err := d.ReadFile(name)
		require.NoError(t, err)
		files[name] = string(text)
	}
	return files
}

type fakeFile struct {
	vfs.File
	disk *fakeDisk
}

func (f fakeFile) Write(p []byte) (n int, err error) {
	err = f.disk.change(func() error {
		n, err = f.File.Write(bytes.Clone(p)) // Pebble's files may change their argument
		return err
	})
	return n, err
}

func (f fakeFile) Sync() error { return f.disk.change(f.File.Sync) }

// bucket is where finished files are moved to.
type bucket map[string]string

// take moves the finished files from a disk. A name that it already has must have the same content.
func (b bucket) take(t *testing.T, d *fakeDisk) bucket {
	t.Helper()
	for name, content := range d.contents(t) {
		if name[0] != '.' {
			if earlier, ok := b[name]; ok {
				require.Equal(t, earlier, content, "%s appeared again with other events", name)
			}
			b[name] = content
			require.NoError(t, d.mem.Remove(name))
		}
	}
	return b
}

// fakeBucket is a bucket that an export moves files to. It rejects the file named failing.
type fakeBucket struct {
	bucket
	disk    *fakeDisk
	failing string
}

func (b *fakeBucket) Names(_ context.Context, only ...string) ([]string, error) {
	return slices.DeleteFunc(slices.Collect(maps.Keys(b.bucket)), func(name string) bool {
		return len(only) > 0 && !slices.Contains(only, name)
	}), nil
}

func (b *fakeBucket) NamesWithFolders(ctx context.Context, _ string) ([]string, error) {
	return b.Names(ctx)
}

func (b *fakeBucket) ReadFile(_ context.Context, name string) ([]byte, error) {
	return []byte(b.bucket[name]), nil
}

func (b *fakeBucket) Move(_ context.Context, _, name string) error {
	content, err := b.disk.ReadFile(name)
	if earlier, ok := b.bucket[name]; err != nil || name == b.failing || ok && earlier != string(content) {
		return errors.Join(err, errors.New("the bucket rejects "+name))
	}
	b.bucket[name] = string(content)
	return b.disk.Remove(name)
}

// positions returns the positions of the events in each file.
func (b bucket) positions(t *testing.T) map[string][]uint64 {
	t.Helper()
	positions := make(map[string][]uint64)
	for name, content := range b {
		if path.Ext(name) == ".parquet" {
			_, err := parquetfile.Read(strings.NewReader(content), func(r oncelog.Record) {
				require.Equal(t, "processed_date="+r.ProcessedAt.Format(time.DateOnly), path.Dir(name))
				positions[name] = append(positions[name], r.ID)
			})
			require.NoError(t, err, name)
			require.NotEmpty(t, positions[name], name)
			continue
		}
		r, err := gzip.NewReader(bytes.NewReader([]byte(content)))
		require.NoError(t, err, name)
		text, err := io.ReadAll(r)
		require.NoError(t, err, name)
		require.NotEmpty(t, text, name)
		for line := range bytes.Lines(text) {
			record, err := new(wire.Decoder).Record(line)
			require.NoError(t, err, name)
			positions[name] = append(positions[name], record.ID)
		}
	}
	return positions
}

// all returns the positions of all events, in the order of the files' names.
func (b bucket) all(t *testing.T) (all []uint64) {
	t.Helper()
	positions := b.positions(t)
	byNumber := func(a, b string) int { return cmp.Compare(path.Base(a), path.Base(b)) }
	for _, name := range slices.SortedFunc(maps.Keys(positions), byNumber) {
		all = append(all, positions[name]...)
	}
	return all
}

package export

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Format is the way that an export writes and reads a file.
type Format interface {
	// String returns the value of --format.
	String() string
	// stateVersion returns the version of the state file, which is also what records the format.
	stateVersion() int
	// fileName returns the name of the file that begins at a position, and has an event that was stored at a time.
	fileName(first uint64, processedAt time.Time) string
	// shareFile reports whether events that were stored at these times can be in one file.
	shareFile(a, b time.Time) bool
	// timeUnit returns what times are rounded down to.
	timeUnit() time.Duration
	// appendEvent appends an event in the form that the encoder accepts.
	appendEvent(dst []byte, r *oncelog.Record) []byte
	newEncoder(out io.Writer, columns []parquetfile.Column) (encoder, error)
	// read calls use with each event of a file, and returns its columns.
	read(c contents, use func(oncelog.Record)) ([]parquetfile.Column, error)
	// rewrite writes a file with those of a file's events that keep accepts.
	rewrite(out io.Writer, c contents, keep func(oncelog.Record) bool) error
}

// encoder turns events into a file.
type encoder interface {
	io.WriteCloser
	Tallies() []parquetfile.Tally
}

// JSONLines is the format of gzipped JSON lines.
type JSONLines struct{}

func (JSONLines) String() string                            { return "jsonl" }
func (JSONLines) stateVersion() int                         { return jsonLinesVersion }
func (JSONLines) fileName(first uint64, _ time.Time) string { return jsonName(first) }
func (JSONLines) shareFile(_, _ time.Time) bool             { return true }
func (JSONLines) timeUnit() time.Duration                   { return time.Nanosecond }

func (JSONLines) appendEvent(dst []byte, r *oncelog.Record) []byte {
	return append(wire.AppendRecord(dst, r), '\n')
}

func (JSONLines) newEncoder(out io.Writer, _ []parquetfile.Column) (encoder, error) {
	return gzipEncoder{gzip.NewWriter(out)}, nil
}

func (JSONLines) read(c contents, use func(oncelog.Record)) ([]parquetfile.Column, error) {
	return nil, c.readLines(func(_ []byte, r oncelog.Record) bool {
		use(r)
		return true
	})
}

func (JSONLines) rewrite(out io.Writer, c contents, keep func(oncelog.Record) bool) error {
	lines := gzip.NewWriter(out)
	var writeErr error
	readErr := c.readLines(func(line []byte, r oncelog.Record) bool {
		if keep(r) {
			_, writeErr = lines.Write(line)
		}
		return writeErr == nil
	})
	if err := cmp.Or(readErr, writeErr); err != nil {
		return err
	}
	return lines.Close()
}

type gzipEncoder struct{ *gzip.Writer }

func (gzipEncoder) Tallies() []parquetfile.Tally { return nil }

// Parquet is the format of Parquet files, with a folder for each day in UTC.
type Parquet struct{}

func (Parquet) String() string          { return "parquet" }
func (Parquet) stateVersion() int       { return parquetVersion }
func (Parquet) timeUnit() time.Duration { return time.Microsecond }

func (Parquet) fileName(first uint64, processedAt time.Time) string {
	return fmt.Sprintf("%s%s/%020d.parquet", folderPrefix, processedAt.UTC().Format(time.DateOnly), first)
}

// A new leader's clock can be behind, so a later file may return to the previous day.
func (Parquet) shareFile(a, b time.Time) bool {
	const day = 24 * time.Hour
	return a.Truncate(day).Equal(b.Truncate(day))
}

func (Parquet) appendEvent(dst []byte, r *oncelog.Record) []byte {
	return parquetfile.AppendEvent(dst, r)
}

func (Parquet) newEncoder(out io.Writer, columns []parquetfile.Column) (encoder, error) {
	return parquetfile.NewWriter(out, columns)
}

func (Parquet) read(c contents, use func(oncelog.Record)) ([]parquetfile.Column, error) {
	return parquetfile.Read(c.compressed, use)
}

func (Parquet) rewrite(out io.Writer, c contents, keep func(oncelog.Record) bool) error {
	return parquetfile.Rewrite(out, c.compressed, keep)
}

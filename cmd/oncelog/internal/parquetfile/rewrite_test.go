package parquetfile

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func fileOf(t *testing.T, events ...[]byte) *bytes.Reader {
	t.Helper()
	var file bytes.Buffer
	w := newWriter(t, &file, "name", "d=n:decimal", "n:integer", "b:boolean")
	_, err := w.Write(slices.Concat(events...))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return bytes.NewReader(file.Bytes())
}

func without(t *testing.T, content Content, id uint64) []byte {
	t.Helper()
	var out bytes.Buffer
	require.NoError(t, Rewrite(&out, content, func(r oncelog.Record) bool { return r.ID != id }))
	return out.Bytes()
}

// Dictionaries, statistics and indexes all copy values, and the removed row has the greatest of each.
func TestARewrittenFileIsAsIfTheRowWasNeverThere(t *testing.T) {
	t.Parallel()
	first, second := eventWith(1, `{"name":"ann","n":-1.5,"b":false}`), eventWith(2, `{"n":"n/a"}`)
	want, err := io.ReadAll(fileOf(t, first, second))
	require.NoError(t, err)
	require.Equal(t, want, without(t, fileOf(t, first, second, eventWith(3, `{"name":"zoe","n":9,"b":true}`)), 3))

	want, err = io.ReadAll(fileOf(t))
	require.NoError(t, err)
	require.Equal(t, want, without(t, fileOf(t, first), 1))
}

func TestARewriteBoundsItsRowGroups(t *testing.T) {
	t.Parallel()
	var events [][]byte
	for id := 1; id <= 5; id++ {
		events = append(events, eventWith(id, fmt.Sprintf(`{"name":"%s"}`, strings.Repeat("x", 1_000_000))))
	}
	rewritten := without(t, fileOf(t, events...), 0)
	f, err := parquet.OpenFile(bytes.NewReader(rewritten), int64(len(rewritten)))
	require.NoError(t, err)
	require.Len(t, f.RowGroups(), 2)
	require.EqualValues(t, 5, f.NumRows())
}

// No condition would match such rows, so an erasure would miss them.
func TestARowWithoutItsPayloadIsAnError(t *testing.T) {
	t.Parallel()
	_, err := Read(fileOf(t, eventWith(1, "")), func(oncelog.Record) {})
	require.ErrorContains(t, err, "the row with the id 1 lacks a part of its event")

	var file bytes.Buffer
	require.NoError(t, newFile(&file, fixedFields[:payloadColumn]).Close())
	_, err = Read(bytes.NewReader(file.Bytes()), func(oncelog.Record) {})
	require.ErrorContains(t, err, "column 7 should be payload")
}

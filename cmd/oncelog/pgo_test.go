package main

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
)

// The compiler's profile is published with the source, so it must not reveal the directories of the
// machine that recorded it.
func TestTheProfileHasNoLocalPaths(t *testing.T) {
	t.Parallel()
	names := stringsOfProfile(t, "default.pgo")
	require.Contains(t, names, "runtime/proc.go")
	for _, name := range names {
		require.False(t, path.IsAbs(name), `default.pgo contains %s: record it with "make pgo"`, name)
	}
}

// stringsOfProfile returns a profile's table of strings, which has the names of all its files and programs.
func stringsOfProfile(t *testing.T, file string) (table []string) {
	t.Helper()
	const stringTable = 6 // the field's number in pprof's profile.proto
	compressed, err := os.ReadFile(file)
	require.NoError(t, err)
	reader, err := gzip.NewReader(bytes.NewReader(compressed))
	require.NoError(t, err)
	fields, err := io.ReadAll(reader)
	require.NoError(t, err)
	for len(fields) > 0 {
		number, _, size := protowire.ConsumeField(fields)
		require.NoError(t, protowire.ParseError(size))
		if number == stringTable {
			text, _ := protowire.ConsumeString(fields[protowire.SizeTag(number):])
			table = append(table, text)
		}
		fields = fields[size:]
	}
	return table
}

package client

import (
	"bytes"
	"encoding/json"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi/wire"
)

func elementsOf(array io.Reader) ([]string, error) {
	l := new(lines)
	l.reset(array)
	l.scanner.Split(new(arraySplitter).split)
	return l.all()
}

func TestOnlyAWholeArrayEnds(t *testing.T) {
	t.Parallel()
	want := []string{`{}`, `{"a":"}]\"{","b":[{"c":"\\"},{}]}`, `{"\\\"":"` + "é" + `"}`}
	array := " [ " + strings.Join(want, " \r\n,\t") + " ]"
	chance := rand.New(rand.NewPCG(1, 0))
	for end := range len(array) {
		got, err := elementsOf(pieces{strings.NewReader(array[:end]), chance})
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, array[:end])
		require.Equal(t, want[:len(got)], append([]string{}, got...))
	}
	for split := range len(array) {
		got, err := elementsOf(io.MultiReader(strings.NewReader(array[:split]), strings.NewReader(array[split:])))
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, want, got)
	}
}

func TestOtherTextIsNoArrayOfEvents(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"<html>", "{}\n", "[1]", "[[]]", "[][]", "[]{}", "]"} {
		_, err := elementsOf(strings.NewReader(text))
		require.ErrorIs(t, err, wire.ErrAnswer, text)
	}
}

// FuzzArraySplitter compares the elements with those that encoding/json finds.
func FuzzArraySplitter(f *testing.F) {
	f.Add([]byte(`[{"a":"\\"},{"b":{"c":"}\""}}]`), uint64(1))
	f.Add([]byte(`[{"a":"`+strings.Repeat(`\"`, lineBuffer)+`"},{}]`), uint64(2))
	f.Fuzz(func(t *testing.T, text []byte, seed uint64) {
		got, err := elementsOf(pieces{bytes.NewReader(text), rand.New(rand.NewPCG(seed, 0))})
		var elements []json.RawMessage
		if json.Unmarshal(text, &elements) != nil || elements == nil {
			return
		}
		var want []string
		for _, element := range elements {
			if element[0] != '{' {
				require.ErrorIs(t, err, wire.ErrAnswer)
				return
			}
			want = append(want, string(element))
		}
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, want, got)
	})
}

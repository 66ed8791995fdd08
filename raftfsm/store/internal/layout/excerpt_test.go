package layout

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// threeEvents returns a block whose ids are 11 to 13, and its value.
func threeEvents(t *testing.T) (Block, []byte) {
	var records []Record
	for i := range 3 {
		e := oncelog.Event{Topic: "call", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte(`{}`)}
		records = append(records, AppendRecord(nil, &e))
	}
	value := make([]byte, BlockLen(records))
	PutBlock(value, 42, records)
	b, err := DecodeBlock(11, value)
	require.NoError(t, err)
	return b, value
}

var allThree = IDRange{First: 11, Last: 13}

func TestAnExcerptHasOnlyItsEvent(t *testing.T) {
	t.Parallel()
	whole, value := threeEvents(t)
	for i := range 3 {
		b, err := DecodeExcerpt(11, value, 11+uint64(i), allThree)
		require.NoError(t, err)
		require.Equal(t, 1, b.Len())
		require.Equal(t, whole.At(i), b.At(0))
		require.EqualValues(t, 11, b.StoredFirst())
		require.Equal(t, whole.Size(), b.Size()+b.OmittedBytes())
	}
}

func TestABlockStaysWholeIfMoreOfItMayBeNeeded(t *testing.T) {
	t.Parallel()
	whole, value := threeEvents(t)
	for _, among := range []IDRange{{First: 12, Last: 13}, {First: 11, Last: 12}} {
		b, err := DecodeExcerpt(11, value, 12, among)
		require.NoError(t, err)
		require.Equal(t, whole, b)
	}
	shrunk, err := DecodeExcerpt(11, ShrinkValue(value, whole, []Record{nil, whole.Record(1), nil}), 12, allThree)
	require.NoError(t, err)
	require.True(t, shrunk.IsRewritten())
	require.Equal(t, 3, shrunk.Len())
}

func TestAnExcerptNoticesDamageToItsRecord(t *testing.T) {
	t.Parallel()
	whole, value := threeEvents(t)
	noticed := 0
	for at := range value {
		damaged := slices.Clone(value)
		damaged[at] ^= 0x80
		_, wholeErr := DecodeBlock(11, damaged)
		b, err := DecodeExcerpt(11, damaged, 12, allThree)
		if err != nil {
			require.Equal(t, wholeErr, err)
			noticed++
		} else if wholeErr != nil {
			require.Equal(t, whole.Record(1), b.Record(0), "byte %d", at)
		}
	}
	require.Positive(t, noticed)
}

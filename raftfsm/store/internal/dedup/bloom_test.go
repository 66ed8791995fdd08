package dedup

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/stretchr/testify/require"
)

func nthKey(i int) Key { return NewKey(uint32(i%3), fmt.Append(nil, i)) }

func TestATablesFilterIsReadAsPebbleReadsIt(t *testing.T) {
	t.Parallel()
	for _, keys := range []int{1, 60, 5000} {
		for _, level := range []int{0, LastLevel} {
			policy := bloom.FilterPolicy(FilterBits(level))
			require.Equal(t, FilterName, "fullfilter."+policy.Name())
			w := policy.NewWriter(pebble.TableFilter)
			for i := range keys {
				key := nthKey(i).Encode()
				w.AddKey(key[:])
			}
			data := w.Finish(nil)
			filter, ok := parseTableFilter(data)
			require.True(t, ok)
			for i := range 10_000 {
				k := nthKey(i)
				key := k.Encode()
				require.Equal(t, policy.MayContain(pebble.TableFilter, data, key[:]), filter.mayHave(tableHash(k)))
			}
			_, ok = parseTableFilter(data[1:])
			require.False(t, ok)
		}
	}
}

package eval

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFieldsThatCannotBeIndexed(t *testing.T) {
	t.Parallel()
	for message, names := range map[string][]string{
		"5 fields are too many; name at most 4":   {"a", "b", "c", "d", "e"},
		`"tags[]" leads into a list`:              {"customer", "tags[]"},
		"a condition; name only its field, model": {"model=small"},
		"timestamp isn't a field":                 {"timestamp"},
		"the field is missing":                    {""},
	} {
		_, err := NewIndexFields(names)
		require.ErrorContains(t, err, message)
	}
}

// With other hashes and the same ID, the files of an existing index would hide events.
func TestTheHashesOfAnIndexStayTheSame(t *testing.T) {
	t.Parallel()
	x, err := NewIndexFields([]string{"customer", "payload.customer"})
	require.NoError(t, err)
	hashes := x.Hasher()(&Event{Payload: []byte(`{"customer":1042.0}`)})
	require.Equal(t, [][]uint64{hashes}, x.Required([]string{"customer=1042", "model=small"}, "api"))
	require.Equal(t, []uint64{0x3743ae7d069801c1, 0xbd93daa37e140d87}, append(hashes, x.ID()))
}

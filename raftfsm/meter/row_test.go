package meter

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

func TestReusedHashesGiveTheSameKeys(t *testing.T) {
	t.Parallel()
	var b KeyBuilder
	var group eval.Group // a gauge reuses its memory too
	for _, texts := range []string{"\xff", "a\xff", "b\xff", "b\xffa\xff", "a\xffa\xff\xff", "", "ab\xff", "a\xff"} {
		group = append(group[:0], texts...)
		require.Equal(t, AppendKey(nil, 1, group, 2), b.Append(nil, 1, group, 2), "%q", texts)
	}
}

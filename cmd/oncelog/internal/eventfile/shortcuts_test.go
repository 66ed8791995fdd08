package eventfile

import (
	"slices"
	"testing"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// A space keeps a cell from the quick tests, and changes no number.
func TestUsualNumbersAreReadLikeAllOthers(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		for _, cell := range rapid.SliceOfN(rapid.StringMatching(`[-+]?[019]{0,4}[.,]?[019]{0,4}(e1|\.000)?`), 50, 50).Draw(t, "cells") {
			for _, mark := range []DecimalMark{0, DecimalPoint, DecimalComma} {
				for _, pointMayGroup := range []bool{false, true} {
					want, wantErr := mark.parse(cell+" ", pointMayGroup)
					got, err := mark.parse(cell, pointMayGroup)
					require.Equal(t, want, got, cell)
					require.Equal(t, wantErr, err, cell)
				}
			}
		}
	})
}

func TestMemberOfFindsWhatAMapHas(t *testing.T) {
	t.Parallel()
	object := jsontext.Value(`{"a":{"id":1,"b":[2]},"\u0069d":"x\"y","":null,"b":[{"id":3}],"é":1e3}`)
	unchanged := slices.Clone(object)
	var members map[string]jsontext.Value
	require.NoError(t, json.Unmarshal(object, &members))
	for _, name := range []string{"a", "id", "", "b", "é", "0", "missing", `x"y`} {
		require.Equal(t, members[name], memberOf(object, name), name)
	}
	require.Equal(t, unchanged, object)
	require.JSONEq(t, `{"id":3}`, string(memberOf(members["b"], "0")))
	for _, name := range []string{"1", "-1", "id"} {
		require.Nil(t, memberOf(members["b"], name), name)
		require.Nil(t, memberOf(members["id"], name), name)
		require.Nil(t, memberOf(nil, name), name)
	}
}

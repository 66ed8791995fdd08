package conflicts

import (
	"math/big"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestOnlyTheSpellingMayDiffer(t *testing.T) {
	t.Parallel()
	for a, b := range map[string]string{
		`{"a":1,"b":{"c":[1,{"d":1,"e":2}],"f":null}}`: `{"b":{"f":null,"c":[1,{"e":2,"d":1}]},"a":1}`,
		`{"url":"a/b","é":"😀"}`:                        `{"\u00e9":"\ud83d\ude00","url":"a\/b"}`,
		`{"\u0062":1,"a":2,"c":3}`:                     `{"c":3,"b":1,"\u0061":2}`,
		`{"n":[1,100,0.5,0,12345678901234567890123]}`:  `{"n":[1.0,1E2,5e-1,-0.0e99999999999,12345678901234567890123.0]}`,
		`{"n":1e99999999999,"a":1}`:                    `{"a":1,"n":1e99999999999}`,
	} {
		assert.True(t, sameValue([]byte(a), []byte(b)), b)
	}
	for _, different := range [][2]string{
		{`{"n":9007199254740992}`, `{"n":9007199254740993}`},
		{`{"n":0.1}`, `{"n":0.10000000000000000001}`},
		{`{"n":1e400}`, `{"n":1e401}`},
		{`{"n":1e99999999998}`, `{"n":1e99999999999}`},
		{`{"n":1e2147483647}`, `{"n":1e2147483648}`},
		{`{"n":1}`, `{"n":"1"}`},
		{`{"n":1}`, `{"n":-1}`},
		{`{"n":"1.0"}`, `{"n":"1"}`},
		{`{"n":"true"}`, `{"n":true}`},
		{`{"n":[1,2]}`, `{"n":[2,1]}`},
		{`{"n":[]}`, `{"n":{}}`},
		{`{"n":null}`, `{}`},
		{`{"n":"é"}`, `{"n":"e\u0301"}`},
		{`{"a":1,"b":2}`, `{"a":2,"b":1}`},
		// An old log may have such payloads.
		{`{"n":1,"n":2}`, `{"n":2,"n":1}`},
		{`{"n":"\ud800"}`, `{"n":"\ud801"}`},
		{`{}`, ``},
	} {
		a, b := []byte(different[0]), []byte(different[1])
		assert.False(t, sameValue(a, b) || sameValue(b, a), different)
	}
}

func TestNumbersAreEqualIfTheirFractionsAre(t *testing.T) {
	t.Parallel()
	// Few digits make equal numbers likely.
	numbers := rapid.SliceOfN(rapid.StringMatching(`-?(0|1[01]{0,2})(\.[01]{1,3})?([eE][-+]?0?[0-3])?`), 30, 30)
	rapid.Check(t, func(t *rapid.T) {
		drawn := numbers.Draw(t, "numbers")
		for _, a := range drawn {
			for _, b := range drawn {
				x, _ := new(big.Rat).SetString(a)
				y, _ := new(big.Rat).SetString(b)
				require.Equal(t, x.Cmp(y) == 0, sameValue([]byte(a), []byte(b)), "%s and %s", a, b)
			}
		}
	})
}

package httpapi_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestAnArrayNamesTheEventThatCannotBeDecoded(t *testing.T) {
	t.Parallel()
	huge := `"` + strings.Repeat("x", oncelog.MaxPayloadBytes) + `"}`
	for name, c := range map[string]struct {
		old, new, pointer string
		status            int
		code              wire.Code
	}{
		"a huge payload":                {"1}", huge, "/263/payload", 413, wire.CodeTooLarge},
		"half an emoji":                 {"1}", `"\ud83d"}`, "/263/payload", 400, wire.CodeNotJSON},
		"a repeated name":               {"1}", `1,"v":2}`, "/263/payload", 400, wire.CodeNotJSON},
		"half an emoji in the event_id": {"e1", `\ud83d`, "/263/event_id", 400, wire.CodeNotJSON},
		"a repeated field":              {"1}", `1},"topic":"order"`, "/263", 400, wire.CodeNotJSON},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bad := strings.Replace(good, c.old, c.new, 1)
			body := "[" + strings.Repeat(good+",", 263) + bad + strings.Repeat(","+good, 236) + "]"
			p, err := wire.DecodeProblem(call(t, new(fakeLog), "POST", "/publish/batch", body).Body.Bytes())
			require.NoError(t, err)
			require.Equal(t, c.status, p.Status)
			require.Equal(t, c.code, p.Code)
			require.Len(t, p.Errors, 1)
			require.Equal(t, c.pointer, p.Errors[0].Pointer)
		})
	}
}

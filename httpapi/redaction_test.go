package httpapi

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/schema"
)

// Only its wording shows that a fault of the whole payload quotes a name. If that wording changed
// unnoticed, personal data could reach the node's output.
func TestFaultsThatQuoteAPayloadAreRecognized(t *testing.T) {
	t.Parallel()
	payload := []byte(`{"ada@example.com":1}`)
	for _, document := range []string{
		`{"propertyNames":{"maxLength":3}}`,
		`{"additionalProperties":false}`,
		`{"additionalProperties":{"type":"string"}}`,
	} {
		s, err := schema.Compile([]byte(document))
		require.NoError(t, err)
		faults, err := s.Check(t.Context(), payload, schema.NewBudget(1, len(payload)))
		require.NoError(t, err)
		require.Len(t, faults, 1, document)
		reason := "/payload" + faults[0].Pointer + " " + faults[0].Detail
		require.Contains(t, reason, "ada@example.com")
		require.Regexp(t, quotesPayload, reason)
	}
}

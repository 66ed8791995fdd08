package httpapi_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestPreferFollowsRFC7240(t *testing.T) {
	t.Parallel()
	const summary, minimal, async = "return=summary", "return=minimal", "respond-async"
	for _, c := range []struct{ prefer, forLines, forArrays string }{
		{`return=summary`, summary, ""},
		{`return = summary`, summary, ""},
		{"Return\t=\t\"minimal\" ; x = 1", "", minimal},
		{`return="sum\mary"`, summary, ""},
		{`RETURN=SUMMARY`, summary, ""},
		{`,, wait = 5 , respond-async ;x`, "", async},
		{`respond-async=""`, "", async},
		{`respond-async=no`, "", ""},
		{`x; return=summary; respond-async`, "", ""},
		{`x="a, respond-async, return=summary, b"`, "", ""},
		{`x; y="a\", respond-async, b", return=minimal`, "", minimal},
		{`x="a\\", return=summary`, summary, ""},
		{`return="summary;x"`, "", ""},
		{`return=representation, return=summary, return=minimal`, "", ""},
		{`return=minimal, return=summary, return=representation`, summary, minimal},
	} {
		lines := call(t, new(fakeLog), "POST", "/publish/batch", good, asLines, "Prefer: "+c.prefer)
		assert.Equal(t, c.forLines, lines.Header().Get("Preference-Applied"), "lines with %s", c.prefer)
		array := call(t, new(fakeLog), "POST", "/publish/batch", "["+good+"]", "Prefer: "+c.prefer)
		assert.Equal(t, c.forArrays, array.Header().Get("Preference-Applied"), "an array with %s", c.prefer)
	}
}

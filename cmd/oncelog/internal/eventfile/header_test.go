package eventfile

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLinesAboveTheHeader(t *testing.T) {
	t.Parallel()
	const missing = "stopped line 1: there is no column id"
	requireOutcomes(t, map[string][]string{
		"Orders, March\r\n;\r\nid;of\r\n1;a\r\n;b":  {first, "skipped line 5: id is empty"},
		"# by shop, 5\" disks, all\n#\nid,of\n1,a":  {first},
		"\"Orders,\nMarch\",\nid,of\n1,a":           {first},
		"sep=:\nOrders\nid:of\n1:a":                 {first},
		"Orders\rid,of\r1,a\rid,of\r2,b":            {first, second},
		"Orders,\nid,of\n1,a\nOrders,\nid,of\n2,b":  {first, `skipped line 4: "Orders" could be a row or another title`, second},
		"Orders\nID,of\n1,a\nID,of":                 {`{"ID":"1","of":"a"}`},
		strings.Repeat("note\n", 19) + "id,of\n1,a": {first},
		strings.Repeat("note\n", 20) + "id,of\n1,a": {missing},
		"Orders\nid,7\nid,of,more\n1,a,b":           {"stopped line 2: this line or line 3 could be the header"},
		"ID\nid;of\n1;a":                            {"stopped line 1: this line or line 2 could be the header"},
		// A row never becomes the header because a flag is wrong.
		"code,name\nen,English\nid,Indonesian\nit,x": {missing},
		"#,code\n1,id\n2,it":                         {missing},
		",code\n1,id\n2,it":                          {missing},
		"code\nid\nit":                               {missing},
	})
	_, said := readWarned(Payloads{}, "Orders\n\nid,of\n1,a")
	assert.Equal(t, "line 3 is the header, so the lines above it are ignored", said)

	events, err := readAll("Events of March\ntopic,event_id,timestamp,source,payload\na,1,2026-03-01,s,{}\n")
	require.NoError(t, err)
	require.Len(t, events, 1)
}

func TestColumnsInAnotherCase(t *testing.T) {
	t.Parallel()
	typed := Payloads{Numbers: fieldsOf("n")}
	for text, want := range map[string]string{
		"ID;n\n1;2":      `{"ID":"1","n":2}there is no column "id", so "ID" is used; the payloads keep that spelling`,
		"ID,id,n\n,1,2":  `{"ID":"","id":"1","n":2}`,
		"ID,Id,n\n1,2,3": `line 1: there is no column id; did you mean "ID"?`,
	} {
		got, said := readWarned(typed, text)
		assert.Equal(t, want, got+said)
	}
}

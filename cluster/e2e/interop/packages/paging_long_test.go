//go:build long

package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// pagingRecipe returns the code for pages by timestamp in a package's README.
func pagingRecipe(t *testing.T, readme, language string) string {
	t.Helper()
	_, section, found := strings.Cut(document(t, readme), "## Pages by timestamp")
	require.True(t, found, "%s has no recipe for pages", readme)
	code, _ := codeOf(t, section, language)
	return code
}

// storeEqualTimestamps stores a customer's events in no order, with many equal timestamps, and some that only differ by a
// nanosecond. It returns their positions by descending timestamp, one per line.
func storeEqualTimestamps(t *testing.T, n nodes, customer string) string {
	t.Helper()
	offsets := []time.Duration{0, time.Second, -1, 0, 1, time.Millisecond, 0}
	var events []oncelog.Event
	for i := range 40 {
		for _, owner := range []string{customer, customer + "-other"} {
			events = append(events, oncelog.Event{
				Topic: "paged", EventID: fmt.Sprint(owner, i), Source: "test", Payload: fmt.Appendf(nil, `{"customer":%q}`, owner),
				Timestamp: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC).Add(offsets[i%len(offsets)]),
			})
		}
	}
	_, err := n.log.PublishBatch(t.Context(), events)
	require.NoError(t, err)
	var positions strings.Builder
	q := oncelog.Query{Where: []string{"customer=" + customer}, Order: oncelog.ByTimeDescending}
	for r, err := range n.log.Events(t.Context(), q, oncelog.Linearizable) {
		require.NoError(t, err)
		fmt.Fprintln(&positions, r.ID)
	}
	require.Equal(t, 40, strings.Count(positions.String(), "\n"))
	return positions.String()
}

func TestTheReadmesPageExactlyThroughEqualTimestamps(t *testing.T) {
	t.Parallel()
	n, customer := sharedNodes(t), uuid.NewString()
	want := strings.Repeat(storeEqualTimestamps(t, n, customer), 2) // once for each size of a page
	env := environment(n.targets(), "CUSTOMER="+customer)

	t.Run("Python", func(t *testing.T) {
		code := "import oncelog, os\nlog = oncelog.Client(timeout=60)\n" + pagingRecipe(t, "httpapi/python/README.md", "python") + `
for size in 3, 7:
    last = None
    while events := page(os.environ["CUSTOMER"], size, last):
        assert len(events) <= size
        print(*(event["id"] for event in events), sep="\n")
        last = events[-1]["timestamp"], events[-1]["id"]`
		require.Equal(t, want, run(t, "", env, program(t, "python"), "-c", code))
	})
	t.Run("TypeScript", func(t *testing.T) {
		node := program(t, "node")
		_, err := exec.LookPath("esbuild")
		skipUnless(t, err)
		code := `import { Client } from "` + root + `/httpapi/typescript/dist/index.js";
const log = new Client({ timeout: 60 });
` + pagingRecipe(t, "httpapi/typescript/README.md", "ts") + `
for (const size of [3, 7]) {
  for (let events = []; (events = await page(process.env.CUSTOMER, size, events.at(-1))).length > 0; ) {
    if (events.length > size) throw new Error("the page is too long");
    console.log(events.map(({ id }) => id).join("\n"));
  }
}`
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "pages.ts"), []byte(code), 0o600))
		run(t, dir, env, "esbuild", "pages.ts", "--outfile=pages.mjs")
		require.Equal(t, want, run(t, dir, env, node, "pages.mjs"))
	})
}

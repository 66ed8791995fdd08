package console

import (
	"strings"
	"testing"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestATableAlignsNumbersAroundEmptyCells(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	nodes := (&Console{Out: &out}).NewTable("node", "events", "state")
	nodes.AppendRow([]any{"n1", Number(1234567), "leader"})
	nodes.AppendRow([]any{"n2", nil, "down"})
	nodes.AppendRow([]any{"n3", Number(12), "cut\noff"})
	nodes.Render()
	require.Equal(t, `node     events  state
n1    1,234,567  leader
n2               down
n3           12  cut off
`, out.String())
}

// The reference is go-pretty's table, which is too slow for long listings.
func TestTablesMatchTheReference(t *testing.T) {
	t.Parallel()
	numbers := rapid.OneOf(
		rapid.Int().AsAny(), rapid.Uint64().AsAny(), rapid.Float64().AsAny(),
		rapid.SampledFrom([]any{Number(1234567), time.Minute}))
	values := rapid.OneOf(
		numbers, rapid.String().AsAny(), rapid.StringOf(rapid.RuneFrom([]rune("a é漢🙂\u0301\u00a0\t\n\x1b"))).AsAny(),
		rapid.SampledFrom([]any{"", true, Painted(Blue + "n1" + Plain), Blue + "\xff"}))
	rapid.Check(t, func(t *rapid.T) {
		header := []any{"id", "topic", "a long name"}[:rapid.IntRange(0, 3).Draw(t, "header")]
		width := rapid.SampledFrom([]int{0, 2, 20, 80}).Draw(t, "width")
		rows := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) []any {
			return append([]any{numbers.Draw(t, "id")}, rapid.SliceOfN(values, 0, 3).Draw(t, "values")...)
		}), 0, 5).Draw(t, "rows")

		var out strings.Builder
		got := (&Console{Out: &out, Width: width}).NewTable(header...)
		for _, row := range rows {
			got.AppendRow(row)
		}
		got.Render()
		require.Equal(t, referenceTable(header, rows, width), out.String())
	})
}

func referenceTable(header []any, rows [][]any, width int) string {
	var out strings.Builder
	t := table.NewWriter()
	t.SetOutputMirror(forPeople{&out})
	style := t.Style()
	style.Options = table.Options{SeparateColumns: true}
	style.Box = table.BoxStyle{MiddleVertical: "  ", MiddleHorizontal: "-", UnfinishedRow: "…"}
	style.Format.Header = text.FormatDefault
	style.Size.WidthMax = width
	t.SuppressTrailingSpaces()
	if len(header) > 0 {
		t.AppendHeader(header)
	}
	for _, row := range rows {
		var cells table.Row
		for _, value := range row {
			if s, ok := value.(string); ok {
				value = OneLine(s)
			}
			cells = append(cells, value)
		}
		t.AppendRow(cells)
	}
	t.Render()
	return out.String()
}

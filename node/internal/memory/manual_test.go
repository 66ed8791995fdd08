package memory

import (
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A machine that is sized by the manual must need no setting: its default caches must hold what the manual promises.
func TestTheDefaultsFitTheManualsSizes(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/large-logs.md")
	require.NoError(t, err)
	number := func(pattern string) int64 {
		found := regexp.MustCompile(pattern).FindStringSubmatch(string(page))
		require.NotNil(t, found, pattern)
		n, err := strconv.ParseInt(strings.ReplaceAll(found[1], ",", ""), 10, 64)
		require.NoError(t, err)
		return n
	}
	const million, noHeapLimit = 1_000_000, math.MaxInt64

	machine := number(`\| \*\*each machine.* (\d+) GiB`) << 30
	keys := number(`\| keys .* (\d+) million`) * million * number(`\| keys .*?\| 0\.(\d\d) bytes`) / 100
	require.LessOrEqual(t, keys, shareForKeys(machine, 0, noHeapLimit))
	require.Greater(t, keys, shareForKeys(machine/2, 0, noHeapLimit), "a smaller machine would do")

	rows := number(`(\d+) million rows in use`) * number(`\| (\d+) MiB per million`) << 20
	balances := number(`([\d,]+) balances, set`) * number(`\| (\d+) MiB more per million`) << 20 / million
	require.LessOrEqual(t, max(rows, balances), int64(leastForRows))
}

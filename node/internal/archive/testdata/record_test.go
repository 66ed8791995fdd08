package archive

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecordTurns(t *testing.T) {
	var text strings.Builder
	for _, moves := range histories() {
		fmt.Fprint(&text, moves)
		for _, o := range takeTurns(t, moves) {
			fmt.Fprint(&text, " ", o.outcome)
		}
		fmt.Fprintln(&text)
	}
	require.NoError(t, os.WriteFile(os.Getenv("RECORD"), []byte(text.String()), 0o644))
}

package measure

import (
	"context"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/loadgen"
)

func TestMain(m *testing.M) { clitest.Main(m) }

// eventPerSecond is a node that takes a second for each event.
type eventPerSecond struct{ loadgen.Reader }

func (eventPerSecond) Events(_ context.Context, q oncelog.Query, _ oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		for id := q.After + 1; id < q.Before && yield(oncelog.Record{ID: id}, nil); id++ {
			time.Sleep(time.Second)
		}
	}
}

func TestALongVerificationShowsItsProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		r := reportingReader{eventPerSecond{}, cli.ReportLongSteps(&console.Console{Err: &said})}
		for _, err := range r.Events(t.Context(), oncelog.Query{After: 100, Before: 111}, oncelog.Stale) {
			require.NoError(t, err)
		}
		require.Equal(t, "comparing the events: 50%\n", said.String())
	})
}

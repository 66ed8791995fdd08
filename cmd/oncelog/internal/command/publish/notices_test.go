package publish

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
)

func TestPublishOnlyLeavesOutNoticesThatTheClusterStoresItself(t *testing.T) {
	t.Parallel()
	line := func(topic, id, source, meter string) string {
		return fmt.Sprintf(`{"topic":%q,"event_id":%q,"source":%q,"timestamp":"2026-12-01T00:00:00Z","payload":{"notice":{"meter":%q}}}`+"\n",
			topic, id, source, meter)
	}
	notice := line("billing", "wallet/1", "oncelog", "wallet")
	similar := line("other", "wallet/2", "oncelog", "wallet") + line("billing", "3", "oncelog", "wallet") +
		line("billing", "wallet/4", "shop", "wallet") + line("billing", "wallet/5", "oncelog", "") +
		line("billing", "tokens/6", "oncelog", "tokens")
	plain := []oncelog.MeterStatus{{Meter: oncelog.Meter{Name: "wallet"}}}
	watched := []oncelog.MeterStatus{{Meter: plain[0].Meter, Thresholds: oncelog.Thresholds{Notices: "billing"}}}
	for _, c := range []struct {
		log         testLog
		input, want string
	}{
		{testLog{meters: watched}, similar, `^stored 5, .*\n$`},
		{testLog{meters: watched}, notice + similar, `^left out 1 saved notice, .*\nstored 5, `},
		{testLog{meters: watched}, notice, `^left out 1 saved notice, .*\nstored 0, `},
		{testLog{meters: watched, lookupErr: oncelog.ErrNotFound}, similar + notice, `\nwarning: 1 saved notice didn't come back.*\n  line 6: wallet/1\nstored 5, `},
		{testLog{meters: watched, lookupErr: oncelog.ErrForbidden}, notice, `\nwarning: .* couldn't all be looked up: .*\nstored 0, `},
		{testLog{meters: watched, lookupErr: &oncelog.TrimmedError{}}, notice, `^left out .*\nstored 0, `},
		{testLog{meters: watched, lookupErr: &oncelog.TrimmedError{KeyHorizon: time.Unix(1, 0)}}, notice, `didn't come back`},
		{testLog{meters: plain}, notice + similar, `^stored 6, .*\n$`},
		{testLog{metersErr: oncelog.ErrForbidden}, notice + similar, `^warning: the token .*\nstored 6, `},
		{testLog{metersErr: oncelog.ErrUnavailable}, notice, `^nothing from line 1 on is published`},
	} {
		var said clitest.Buffer
		p := publishTo(&c.log, &said)
		if err := p.run(t.Context(), t.Context(), eventfile.NewBatches(strings.NewReader(c.input), eventfile.Options{})); err != nil {
			p.say("%v", err)
		}
		require.Regexp(t, c.want, said.String())
	}
}

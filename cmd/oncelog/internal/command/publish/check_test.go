package publish

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
)

func TestAHalfWrittenRowIsLeftForTheNextRun(t *testing.T) {
	t.Parallel()
	id, err := eventfile.ParseField("id")
	require.NoError(t, err)
	const table = "id,tokens\nr1,500\nr2,25"
	inputs := map[string]struct {
		payloads *eventfile.Payloads
		text     string
	}{
		"ids":    {&eventfile.Payloads{Topic: "usage", Source: "s", IDs: []eventfile.Field{id}}, table},
		"rows":   {&eventfile.Payloads{Topic: "usage", Source: "s", Rows: true}, table},
		"lines":  {&eventfile.Payloads{Topic: "usage", Source: "s", Lines: true}, "r1,500\nr2,25"},
		"events": {nil, "topic,timestamp,source,payload,event_id\na,2026-01-01,s,{},r1\na,2026-01-01,s,{},r2"},
	}
	for name, c := range map[string]struct {
		age              time.Duration
		ending, appended string
		waits            time.Duration
		events           int
	}{
		"growing":           {age: time.Second, appended: "00\n", waits: settleTime - time.Second, events: 1},
		"just finished":     {age: time.Second, waits: settleTime - time.Second, events: 2},
		"old":               {age: time.Hour, events: 2},
		"from the future":   {age: -time.Hour, waits: settleTime, events: 2},
		"with a whole line": {ending: "\n", events: 2},
	} {
		for kind, input := range inputs {
			t.Run(name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					begin, file := time.Now(), filepath.Join(t.TempDir(), "file")
					require.NoError(t, os.WriteFile(file, []byte(input.text+c.ending), 0o600))
					require.NoError(t, os.Chtimes(file, begin, begin.Add(-c.age)))
					if c.appended != "" {
						time.AfterFunc(time.Second, func() { assert.NoError(t, os.WriteFile(file, []byte(input.text+c.appended), 0o600)) })
					}
					f, err := os.Open(file)
					require.NoError(t, err)
					defer func() { require.NoError(t, f.Close()) }()

					var said clitest.Buffer
					log, how := new(testLog), eventfile.Options{Payloads: input.payloads}
					p := publishTo(log, &said)
					checked, err := p.checkFile(t.Context(), f, &how)
					require.NoError(t, err)
					require.NoError(t, p.run(t.Context(), t.Context(), eventfile.NewBatches(checked, how)))
					require.Len(t, log.events, c.events)
					require.Equal(t, c.waits, time.Since(begin))
					require.Equal(t, c.appended != "", strings.Contains(said.String(), "left for the next run"), said.String())
				})
			})
		}
	}
}

package publish

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// ruleTimeout is how long reading the retention rules may delay the events.
const ruleTimeout = time.Second

// restampWarning returns a warning if a later run would repeat the keys with new timestamps, although these keys can
// expire. Otherwise, or if it can't tell, it returns "".
func (o *publishOptions) restampWarning(ctx context.Context, log *client.Client) string {
	isFile := len(o.eventIDFrom) > 0 || o.chainsRows || o.lines
	hasTimes := isFixedTime(o.timestamp) || len(o.timestampFrom) > 0 && !o.lines // a log's lines may lack the field
	if hasTimes || !isFile && o.event.EventID == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, ruleTimeout)
	defer cancel()
	keep, err := log.KeepKeys(ctx, o.event.Topic)
	if err != nil || keep == 0 {
		return ""
	}
	events, remedy := "the same events", "add --timestamp with a fixed time"
	switch {
	case o.lines && len(o.timestampFrom) > 0:
		events, remedy = "the lines without a time", "publish no line again after that long, or use a topic that keeps its keys"
	case o.lines:
		events = "the lines without a time"
		remedy = "add --timestamp-from, which only helps with JSON lines, or publish no line again after that long"
	case isFile:
		remedy = "add --timestamp-from"
	}
	return fmt.Sprintf("warning: this topic's keys expire after %s, so a later run would store %s again; "+
		"to prevent that, %s", cli.AgeInWords(keep), events, remedy)
}

// warnOfRestamping prints the pending warning before the first event that it applies to.
func (p *publication) warnOfRestamping(b *eventfile.Batch) {
	if p.restamp != "" && b.LacksTime {
		p.say("%s", p.restamp)
		p.restamp = ""
	}
}

// isFixedTime reports whether a later run would read the same time from a flag, unlike from "now" or "1h".
func isFixedTime(text string) bool {
	now := time.Now()
	at, err := query.ParseTime(text, time.UTC, now)
	later, _ := query.ParseTime(text, time.UTC, now.AddDate(1, 0, 0))
	return err == nil && at.Equal(later)
}

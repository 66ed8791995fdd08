package publish

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/retention"
)

// ruleTimeout is how long reading the retention rules may delay the events.
const ruleTimeout = time.Second

// restampWarning returns a warning if a later run would repeat the keys with new timestamps, although these keys can
// expire. Otherwise, or if it can't tell, it returns "".
func (o *publishOptions) restampWarning(ctx context.Context, log *client.Client) string {
	isFile := len(o.eventIDFrom) > 0 || o.chainsRows || o.lines
	if o.timestamp != "" || o.timestampFrom != "" || !isFile && o.event.EventID == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, ruleTimeout)
	defer cancel()
	keep := keepKeysOf(ctx, log, o.event.Topic)
	if keep == 0 {
		return ""
	}
	remedy := "--timestamp"
	if isFile {
		remedy = "--timestamp-from"
	}
	return fmt.Sprintf("warning: this topic's keys expire after %s, so a later run would store the same events again; "+
		"to prevent that, add %s", cli.AgeInWords(keep), remedy)
}

// keepKeysOf returns after how long a topic's keys can expire, or 0.
func keepKeysOf(ctx context.Context, log *client.Client, topic string) time.Duration {
	keep, err := log.KeepKeys(ctx, topic)
	if !errors.Is(err, oncelog.ErrNotFound) {
		return keep
	}
	// An earlier version only has the rules. It logs a refusal if the token may not read them.
	rules, _ := log.Retention(ctx)
	return retention.Finder(rules)(topic).KeepKeys
}

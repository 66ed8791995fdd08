package publish

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/retention"
)

// ruleTimeout is how long reading the retention rules may delay the events.
const ruleTimeout = time.Second

// restampWarning returns a warning if a later run would repeat the keys with new timestamps, although these keys can
// expire. Otherwise, or if the token can't read the rules, it returns "".
func (o *publishOptions) restampWarning(ctx context.Context, log *client.Client) string {
	isFile := len(o.eventIDFrom) > 0 || o.chainsRows || o.lines
	if o.timestamp != "" || o.timestampFrom != "" || !isFile && o.event.EventID == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, ruleTimeout)
	defer cancel()
	rules, _ := log.Retention(ctx)
	keep := retention.Finder(rules)(o.event.Topic).KeepKeys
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

package read

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// explainNothing explains on a terminal why no event is shown, unless a warning has done so. In a pipe,
// it prints nothing.
func explainNothing(ctx context.Context, c *console.Console, log *client.Client, s *cli.Selection) {
	if c.Screen == nil || len(s.Warner.Printed) > 0 {
		return
	}
	reason := "no stored event matches"
	if topics, err := log.Topics(ctx); err == nil {
		for _, topic := range append([]string{""}, s.Topics...) {
			if why := missing(topics, topic); why != "" {
				reason = why
				break
			}
		}
	}
	c.Say("%s", reason)
}

// missing explains that the log is empty, or that no topic matches a name or pattern. Otherwise it
// returns "".
func missing(topics []oncelog.TopicStats, wanted string) string {
	const most = 3
	if len(topics) == 0 {
		return "the log has no events yet"
	}
	names := cli.NamesOf(topics, cli.TopicName)
	if wanted == "" || slices.ContainsFunc(names, oncelog.TopicPatterns{wanted}.Match) {
		return ""
	}
	reason := fmt.Sprintf("there is no topic %q", wanted)
	// A comma separates two topics in --topic.
	hasWanted := func(name string) bool { return slices.Contains(flagtype.Split(name), wanted) }
	if i := slices.IndexFunc(names, hasWanted); i >= 0 {
		return fmt.Sprintf("%s; for the topic %q, write --topic %s",
			reason, names[i], shellwords.Quote(flagtype.Join(names[i])))
	}
	if near := cli.Similar(wanted, names); len(near) > 0 {
		reason += fmt.Sprintf("; did you mean %s?", strings.Join(near[:min(len(near), most)], " or "))
	}
	return reason
}

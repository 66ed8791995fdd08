package read

import (
	"context"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

const noEventsYet = "the log has no events yet"

// explainNothing explains on a terminal why no event is shown, unless a warning has done so. In a pipe,
// it prints nothing.
func explainNothing(ctx context.Context, c *console.Console, log *client.Client, s *cli.Selection) {
	if c.Screen == nil || len(s.Warner.Printed) > 0 {
		return
	}
	if topics, err := log.Topics(ctx); err == nil && len(topics) == 0 {
		c.Say(noEventsYet)
		return
	}
	c.Say("no stored event matches")
}

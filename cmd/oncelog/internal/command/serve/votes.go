package serve

import (
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/node"
)

// declareVotes declares the settings for a cluster whose members come and go.
func declareVotes(flags *pflag.FlagSet, c *node.Config) {
	flags.IntVar(&c.MaxVoters, "max-voters", 0,
		"3, 5 or 7: move the votes to the nodes that run, and let further nodes stand by (default: all nodes vote)")
	flags.StringVar(&c.FailureZone, "failure-zone", "",
		"name for nodes that may fail together; --max-voters spreads the votes over the zones")
	flags.BoolVar(&c.NonVoting, "non-voting", false, "never get a vote, for example in a distant region")
	flagtype.DurationVar(flags, &c.ForgetAfter, "forget-after", 0,
		"remove members without a vote that are silent for this long; 0 removes none (default 1h with --max-voters)")
}

// completeVotes translates forget-after. The node validates the other settings.
func completeVotes(flags *pflag.FlagSet, c *node.Config) error {
	if c.ForgetAfter < 0 {
		return cli.Usagef("%s %s: must be positive, or 0 to forget no member", settings.PlaceOf(flags, "forget-after"), c.ForgetAfter)
	}
	if c.ForgetAfter == 0 && flags.Changed("forget-after") {
		c.ForgetAfter = -1 // there, 0 means the default
	}
	return nil
}

package retention

import (
	"context"
	"log/slog"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/consensus"
	"github.com/oncelog/oncelog/node/internal/leaderclock"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/node/retention/ruleset"
	"github.com/oncelog/oncelog/raftfsm"
)

// New returns a trimmer that calls operate and catchUp.
//
// Deprecated: Use [NewTrimmer].
func New(
	g *consensus.Group, operate func(context.Context, ...raftfsm.Operation) error,
	catchUp func(context.Context) error, c *leaderclock.Clock, logger *slog.Logger,
) *Trimmer {
	t := NewTrimmer(g, nil, c, logger)
	t.Operate, t.CatchUp = operate, catchUp
	return t
}

// cluster returns t.Cluster, or the deprecated fields that stand in for it.
func (t *Trimmer) cluster() part.Cluster {
	if t.Cluster != nil {
		return t.Cluster
	}
	return part.Operating(t.Operate, t.CatchUp)
}

// Finder returns a function that finds the rule of a topic.
//
// Deprecated: Use [ruleset.Finder].
func Finder(rules []oncelog.RetentionRule) func(topic string) oncelog.RetentionRule {
	return ruleset.Finder(rules)
}

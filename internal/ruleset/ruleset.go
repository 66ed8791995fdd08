// Package ruleset finds the retention rule that applies to a topic. Nodes and client commands share it, so it
// must not depend on the store or on Raft.
package ruleset

import (
	"cmp"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/schema"
)

// Finder returns a function that finds the rule of a topic: the one with its name, or else the one
// with the longest prefix, or else the default rule. If there is none, the rule is zero.
func Finder(rules []oncelog.RetentionRule) func(topic string) oncelog.RetentionRule {
	patterns, literal := make(map[string]oncelog.RetentionRule), make(map[string]oncelog.RetentionRule)
	for _, r := range rules {
		if r.Literal {
			literal[r.Topic] = r
		} else {
			patterns[cmp.Or(r.Topic, "*")] = r
		}
	}
	table := schema.NewTable(patterns)
	return func(topic string) oncelog.RetentionRule { return cmp.Or(literal[topic], table.Find(topic)) }
}

package httpapi

import (
	"context"
	"strings"

	"github.com/oncelog/oncelog"
)

// reviewKey returns a warning if the recent events of a consumer's topics all lack its key.
func (s *Server) reviewKey(ctx context.Context, c *oncelog.Consumer) []oncelog.Warning {
	if !strings.HasPrefix(c.Key, "/payload/") {
		return nil
	}
	selectsAll := c.Source == "" && len(c.Where) == 0
	// A key selects a field in the same way as a group does.
	groups := oncelog.Aggregation{Query: oncelog.Query{Allowed: c.Topics}, By: []string{c.Key}}
	for _, w := range s.advise(ctx, groups) {
		// A consumer with conditions may select rare events that do have the key, so only a likely typo counts.
		if w.Parameter == "by" && (selectsAll || w.Code == oncelog.WarnDoubtful) {
			detail := "all events of the consumer " + c.Name + " share one lane until you replace it, because " + w.Detail
			if !selectsAll { // The review has looked at other events too.
				detail = "if the events of the consumer " + c.Name + " lack its key, they share one lane; in its topics, " + w.Detail
			}
			return []oncelog.Warning{{Code: oncelog.WarnMissingKey, Parameter: "key", Value: c.Key, Detail: detail}}
		}
	}
	return nil
}

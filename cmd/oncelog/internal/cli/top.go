package cli

import "github.com/oncelog/oncelog/internal/english"

// TopNote reports what --top has left out, and what it ranks by: the sum of a field, or the count if sum is "". Next to
// a percentile or a maximum, people would expect it to rank by that.
func TopNote(sum string, otherGroups uint64) string {
	rank := "the number of events"
	if sum != "" {
		rank = "the sum of " + sum
	}
	return "--top ranks by " + rank + ", and left out " + english.Count(otherGroups, "group")
}

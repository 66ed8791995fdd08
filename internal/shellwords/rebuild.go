package shellwords

import (
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
)

// RebuildBalance returns the command that builds a balance with this name from the events that m counts.
func RebuildBalance(m *oncelog.MeterStatus, name string) string {
	words := []string{"oncelog", "meter", "create", name}
	for _, topic := range m.Topics {
		words = append(words, "--topic", listItem(topic))
	}
	for _, condition := range m.Where {
		words = append(words, "--where", condition)
	}
	words = append(words, "--sum", m.Sum)
	for _, alias := range m.Aliases {
		words = append(words, "--alias", listItem(alias))
	}
	for _, field := range m.By {
		words = append(words, "--by", listItem(field))
	}
	if m.Zone != "" && m.Zone != "UTC" {
		words = append(words, "--zone", m.Zone)
	}
	return Join(append(words, "--grants", m.Grants, "--after", strconv.FormatUint(m.CountsAfter, 10)))
}

// listItem quotes a text that a flag for a list would split or trim.
func listItem(text string) string {
	if !strings.ContainsAny(text, `," `) {
		return text
	}
	return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
}

package meter

import (
	"bufio"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// printUsage prints the usage in each allowance's period. It gets its own table, because the allowances' table is full.
func printUsage(c *console.Console, groups []oncelog.Row) error {
	var rows []oncelog.Row
	var hasUnknown, hasUnassigned bool
	for _, group := range groups {
		for _, a := range group.Balance.Allowances {
			amounts := valuesOf("?", "?", "?", "?")
			if u := a.Usage; u != nil {
				amounts = valuesOf(u.Total, u.PaidByOthers, u.PaidByCredit, u.Unassigned)
				hasUnassigned = hasUnassigned || u.Unassigned != "0"
			}
			hasUnknown = hasUnknown || a.Usage == nil
			rows = append(rows, oncelog.Row{By: valuesOf(boundaryText(a.Starts), boundaryText(a.Expires)), Values: amounts})
		}
	}
	columns := []string{"usage", "by others", "by credit"}
	if hasUnassigned {
		columns = append(columns, "unassigned")
	}
	out := bufio.NewWriter(c.Out)
	newPeriodTable(nil, columns, rows).WriteParagraph(out, c.Width)
	if err := out.Flush(); err != nil {
		return err
	}
	if hasUnassigned {
		c.Say("unassigned usage was stored before the grant, and may belong to its period")
	}
	if hasUnknown {
		c.Say("? marks a period whose payments the balance may no longer keep")
	}
	return nil
}

package manpage

import (
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestTheReferenceHasWhatTheHelpShows(t *testing.T) {
	run := func(*cobra.Command, []string) {}
	set := &cobra.Command{Use: "set NAME", Short: "Set a rule", Run: run}
	set.Flags().IntP("max-age", "a", 7, "days to keep a.* or <b|c>")
	set.Flags().Bool("hidden-flag", false, "")
	require.NoError(t, set.Flags().MarkHidden("hidden-flag"))
	rule := &cobra.Command{Use: "rule", Short: "Show rules", GroupID: "keep", Run: run}
	rule.PersistentFlags().Bool("wide", false, "show more")
	rule.AddCommand(set, &cobra.Command{Use: "hidden-command", Hidden: true, Run: run})
	root := &cobra.Command{Use: "tool"}
	root.AddGroup(&cobra.Group{ID: "keep", Title: "Keep:"})
	root.AddCommand(rule, &cobra.Command{Use: "version", Short: "Print the version", Run: run})

	require.Equal(t, strings.ReplaceAll(`- **Keep:** [rule](#tool-rule)
- **Other commands:** [version](#tool-version)

## tool rule

Show rules.

| flag | description |
|---|---|
| '--wide' | show more |

### tool rule set

Set a rule.

Usage: 'tool rule set NAME'

| flag | description |
|---|---|
| '-a, --max-age int' | days to keep a.\* or \<b\|c> (default 7) |
| '--wide' | show more |

## tool version

Print the version.
`, "'", "`"), Markdown(root))
}

// A command whose flag has the common name, but another default, must keep its own row.
func TestTheReferenceDescribesACommonFlagOnce(t *testing.T) {
	root := &cobra.Command{Use: "tool"}
	add := func(name string, tries int) {
		cmd := &cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}}
		cmd.Flags().Int("tries", tries, "how often")
		root.AddCommand(cmd)
	}
	for i := range commonFrom {
		add("c"+strconv.Itoa(i), 3)
		add("patient"+strconv.Itoa(i), 9)
	}
	add("usual", 3)

	text := Markdown(root)
	require.Equal(t, 1, strings.Count(text, "how often (default 3)"))
	require.Equal(t, commonFrom+1, strings.Count(text, "[Common flags](#common-flags): `--tries`"))
	_, patient, _ := strings.Cut(text, "## tool patient")
	require.Equal(t, commonFrom, strings.Count(patient, "how often (default 9)"))
}

func TestTheReferenceDoesNotRepeatALongTable(t *testing.T) {
	root := &cobra.Command{Use: "tool"}
	for _, name := range []string{"run", "try"} {
		cmd := &cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}}
		for i := range longTable {
			cmd.Flags().Bool("flag"+strconv.Itoa(i), false, "")
		}
		root.AddCommand(cmd)
	}

	run, try, _ := strings.Cut(Markdown(root), "## tool try")
	require.Contains(t, run, "--flag0")
	require.NotContains(t, try, "--flag0")
	require.Contains(t, try, "It takes the flags of [tool run](#tool-run).")

	root.Commands()[0].Flags().Bool("more", false, "")
	root.Commands()[0].Flags().Bool("most", false, "")
	require.Contains(t, Markdown(root), "(#tool-run), except `--more` and `--most`.")
}

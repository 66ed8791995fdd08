package manpage

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	// commonFrom is how many commands must have the same flag for it to be described only once.
	commonFrom = 4
	// longTable is how many flags make a table too long to repeat. A link replaces the second copy.
	longTable = 10
)

// Markdown returns the sections of a reference: a list of root's commands by group, the flags that
// many of them share, and each command with its usage and its flags. It leaves out the longer help.
func Markdown(root *cobra.Command) string {
	var r reference
	var commands []*cobra.Command
	for _, group := range append(slices.Clone(root.Groups()), &cobra.Group{Title: "Other commands:"}) {
		var links []string
		for _, cmd := range visible(root) {
			if cmd.GroupID == group.ID {
				commands = append(commands, family(cmd)...)
				links = append(links, link(cmd.Name(), cmd))
			}
		}
		if len(links) > 0 {
			r.printf("- **%s** %s\n", group.Title, strings.Join(links, ", "))
		}
	}
	r.common = commonFlags(commands)
	if len(r.common) > 0 {
		r.printf("\n## Common flags\n\n%s", table(r.common))
	}
	for _, cmd := range commands {
		r.command(cmd)
	}
	return r.String()
}

// family returns cmd, followed by all visible commands below it.
func family(cmd *cobra.Command) []*cobra.Command {
	commands := []*cobra.Command{cmd}
	for _, child := range visible(cmd) {
		commands = append(commands, family(child)...)
	}
	return commands
}

// flagsOf returns the visible flags of cmd, including the inherited ones.
func flagsOf(cmd *cobra.Command) (flags []*pflag.Flag) {
	add := func(f *pflag.Flag) {
		if !f.Hidden {
			flags = append(flags, f)
		}
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)
	return flags
}

// reference collects the Markdown.
type reference struct {
	strings.Builder
	// common has the flags that are described only once.
	common []flagHelp
	// tables has the tables of flags so far.
	tables []flagTable
}

// flagTable is the table of a command's own flags.
type flagTable struct {
	cmd   *cobra.Command
	flags []flagHelp
}

func (r *reference) printf(format string, args ...any) { fmt.Fprintf(&r.Builder, format, args...) }

// commonFlags returns the flags that many commands share, by name. Commands refer to them by their names alone, so
// if a name has several descriptions, only the most frequent one is common.
func commonFlags(commands []*cobra.Command) (common []flagHelp) {
	uses := make(map[flagHelp]int)
	usual := make(map[string]flagHelp)
	for _, cmd := range commands {
		for _, f := range flagsOf(cmd) {
			help := helpOf(f)
			uses[help]++
			if uses[help] >= commonFrom && uses[help] > uses[usual[f.Name]] {
				usual[f.Name] = help
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(usual)) {
		common = append(common, usual[name])
	}
	return common
}

// command adds a section for cmd, or a subsection if it's a subcommand.
func (r *reference) command(cmd *cobra.Command) {
	var own []flagHelp
	var common []string
	for _, f := range flagsOf(cmd) {
		if help := helpOf(f); slices.Contains(r.common, help) {
			common = append(common, "`--"+f.Name+"`")
		} else {
			own = append(own, help)
		}
	}
	level := "##"
	if cmd.Parent().HasParent() {
		level = "###"
	}
	r.printf("\n%s %s\n\n%s.\n", level, cmd.CommandPath(), plain.Replace(cmd.Short))
	if usage := strings.TrimSuffix(cmd.UseLine(), " [flags]"); usage != cmd.CommandPath() {
		r.printf("\nUsage: `%s`\n", usage)
	}
	r.ownFlags(flagTable{cmd, own})
	if len(common) > 0 {
		r.printf("\n[Common flags](#common-flags): %s\n", strings.Join(common, ", "))
	}
}

// ownFlags adds a table, or a link to an earlier table that has all of its flags.
func (r *reference) ownFlags(own flagTable) {
	if len(own.flags) == 0 {
		return
	}
	i := slices.IndexFunc(r.tables, func(earlier flagTable) bool { return own.namesMissingFrom(earlier) == nil })
	if i < 0 || len(own.flags) < longTable {
		r.tables = append(r.tables, own)
		r.printf("\n%s", table(own.flags))
		return
	}
	earlier := r.tables[i]
	r.printf("\nIt takes the flags of %s", link(earlier.cmd.CommandPath(), earlier.cmd))
	if others := earlier.namesMissingFrom(own); others != nil {
		r.printf(", except %s", strings.Join(others, " and "))
	}
	r.printf(".\n")
}

func (t flagTable) namesMissingFrom(other flagTable) (names []string) {
	for _, f := range t.flags {
		if !slices.Contains(other.flags, f) {
			names = append(names, "`"+f.names+"`")
		}
	}
	return names
}

func table(flags []flagHelp) string {
	var b strings.Builder
	b.WriteString("| flag | description |\n|---|---|\n")
	for _, f := range flags {
		fmt.Fprintf(&b, "| `%s` | %s |\n", strings.ReplaceAll(f.names, "|", `\|`), plain.Replace(f.description))
	}
	return b.String()
}

// link returns a link to the section of cmd.
func link(text string, cmd *cobra.Command) string {
	return fmt.Sprintf("[%s](#%s)", text, strings.ReplaceAll(cmd.CommandPath(), " ", "-"))
}

// plain keeps Markdown from reading a text as markup, and a table from splitting it into cells.
var plain = strings.NewReplacer(`\`, `\\`, "|", `\|`, "*", `\*`, "<", `\<`, "[", `\[`, "~", `\~`, "`", "\\`")

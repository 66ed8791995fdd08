package manpage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	// commonFrom is how many commands must have the same flag for it to be described only once.
	commonFrom = 10
	// longTable is how many flags make a table too long to repeat. A link replaces the second copy.
	longTable = 10
)

// Markdown returns the sections of a reference: a list of root's commands by group, the flags that
// many of them share, and each command with its usage and its flags. It leaves out the longer help.
func Markdown(root *cobra.Command) string {
	r := reference{uses: make(map[flagHelp]int), tables: make(map[string]string)}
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
	if common := r.count(commands); len(common) > 0 {
		r.printf("\n## Common flags\n\n%s", table(common))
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
	// uses counts the commands that have each flag.
	uses map[flagHelp]int
	// tables maps each table of flags to a link to the section that has it.
	tables map[string]string
}

func (r *reference) printf(format string, args ...any) { fmt.Fprintf(&r.Builder, format, args...) }

// count fills in uses, and returns the common flags.
func (r *reference) count(commands []*cobra.Command) (common []flagHelp) {
	for _, cmd := range commands {
		for _, f := range flagsOf(cmd) {
			help := helpOf(f)
			r.uses[help]++
			if r.uses[help] == commonFrom {
				common = append(common, help)
			}
		}
	}
	return common
}

// command adds a section for cmd, or a subsection if it's a subcommand.
func (r *reference) command(cmd *cobra.Command) {
	var own []flagHelp
	var common []string
	for _, f := range flagsOf(cmd) {
		if help := helpOf(f); r.uses[help] >= commonFrom {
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
	rows := table(own)
	if first := r.tables[rows]; first != "" && len(own) >= longTable {
		r.printf("\nIt takes the flags of %s.\n", first)
	} else if len(own) > 0 {
		r.tables[rows] = link(cmd.CommandPath(), cmd)
		for i, f := range own { // another command may have all of these flags but one
			r.tables[table(slices.Concat(own[:i], own[i+1:]))] = fmt.Sprintf("%s, except `%s`", r.tables[rows], f.names)
		}
		r.printf("\n%s", rows)
	}
	if len(common) > 0 {
		r.printf("\n[Common flags](#common-flags): %s\n", strings.Join(common, ", "))
	}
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

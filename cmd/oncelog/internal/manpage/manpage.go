// Package manpage renders a tree of commands as one manual page in the format of man(7), or as a
// shorter reference in Markdown.
//
// Both have the same text as the commands' help. Cobra's own generator isn't used, because it
// needs two more modules and reads the help as Markdown, which destroys its tables.
package manpage

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Render returns the page for root and all commands that its help lists. The result depends only on
// the arguments, so a release is reproducible.
func Render(root *cobra.Command, version string, date time.Time) string {
	var p page
	name := root.Name()
	// A hyphenated flag can't be searched for or copied. After each example, groff restores the
	// hyphenation from the register HY, so .nh alone isn't enough.
	p.macro(".nr HY 0")
	day := date.UTC().Format(time.DateOnly)
	p.macro(`.TH %s 1 %s "%s %s" "User Commands"`, strings.ToUpper(name), day, name, escape(version))
	p.macro(".nh\n.ad l")
	p.macro(".SH NAME\n%s \\- %s", name, escape(root.Short))
	p.macro(".SH SYNOPSIS\n.B %s\n.I command\n.RI [ arguments ]\n.RI [ flags ]", name)
	p.macro(".SH DESCRIPTION")
	p.prose(root.Long)
	p.macro(".SH EXAMPLES")
	p.verbatim(root.Example)
	p.macro(".SH COMMANDS")
	for _, cmd := range visible(root) {
		p.macro(".TP 14\n.B %s\n%s", escape(cmd.Name()), escape(cmd.Short))
	}
	for _, cmd := range visible(root) {
		p.command(cmd)
	}
	return p.String()
}

// visible returns the subcommands that the help of parent lists, sorted by name.
func visible(parent *cobra.Command) (commands []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.IsAvailableCommand() {
			commands = append(commands, cmd)
		}
	}
	return commands
}

// page collects the source of a manual page.
type page struct{ strings.Builder }

// macro adds lines of roff. The caller must escape any text in them.
func (p *page) macro(format string, args ...any) { fmt.Fprintf(&p.Builder, format+"\n", args...) }

// command adds a subsection for cmd, and one for each command below it.
func (p *page) command(cmd *cobra.Command) {
	// These calls also merge the persistent flags into the command's own, which UseLine relies on.
	local, inherited := cmd.LocalFlags(), cmd.InheritedFlags()
	p.macro(".SS %s", escape(cmd.UseLine()))
	if cmd.Long != "" {
		p.prose(cmd.Long)
	} else {
		p.prose(cmd.Short + ".")
	}
	p.verbatim(cmd.Example)
	local.VisitAll(p.flag)
	inherited.VisitAll(p.flag)
	for _, child := range visible(cmd) {
		p.command(child)
	}
}

// flag adds a flag, unless it is hidden.
func (p *page) flag(f *pflag.Flag) {
	if f.Hidden {
		return
	}
	help := helpOf(f)
	p.macro(".TP 7\n\\fB%s\\fR\n%s", escape(help.names), escape(help.description))
}

// flagHelp is a flag's line in the help, such as "-a, --max-age int" and "days to keep (default 7)".
type flagHelp struct{ names, description string }

func helpOf(f *pflag.Flag) flagHelp {
	// Only pflag knows which defaults are worth showing, so take its line for this flag alone. Three
	// spaces separate the names from the description.
	alone := pflag.NewFlagSet("", pflag.ContinueOnError)
	alone.AddFlag(f)
	names, description, _ := strings.Cut(strings.TrimSpace(alone.FlagUsages()), "   ")
	return flagHelp{names, strings.Join(strings.Fields(description), " ")}
}

// prose adds a help text. Its paragraphs are filled to the width of the terminal, except for those
// with indented lines, which are tables or commands.
func (p *page) prose(text string) {
	for paragraph := range strings.SplitSeq(strings.Trim(text, "\n"), "\n\n") {
		if strings.Contains("\n"+paragraph, "\n ") || strings.Contains("\n"+paragraph, "\n\t") {
			p.verbatim(paragraph)
		} else {
			p.macro(".PP\n%s", escape(paragraph))
		}
	}
}

// verbatim adds lines that keep their breaks and spaces.
func (p *page) verbatim(text string) {
	if text != "" {
		p.macro(".PP\n.EX\n%s\n.EE", escape(text))
	}
}

// escape returns text that roff prints unchanged. Without it, roff would print typographic hyphens
// and quotes, which a shell doesn't understand, and take a line that starts with a dot for a macro.
func escape(text string) string {
	var b strings.Builder
	previous := '\n'
	for _, r := range text {
		switch {
		case escapes[r] != "":
			b.WriteString(escapes[r])
		case r == '.' && previous == '\n':
			b.WriteString(`\&.`)
		case r > '~':
			fmt.Fprintf(&b, `\[u%04X]`, r)
		default:
			b.WriteRune(r)
		}
		previous = r
	}
	return b.String()
}

var escapes = map[rune]string{'\\': `\e`, '-': `\-`, '\'': `\(aq`, '"': `\(dq`, '`': `\(ga`, '^': `\(ha`, '~': `\(ti`}

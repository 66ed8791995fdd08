package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/httpapi/textfile"
)

// configFlag names the configuration file.
const configFlag = "config"

// applySettings sets the flags that are not on the command line, first from the environment, then
// from the file in --config. It parses values in the same way as the command line. It returns the
// inboxes, which only the file can contain.
func applySettings(flags *pflag.FlagSet) ([]inbox.Inbox, error) {
	if err := checkEmpty(flags); err != nil {
		return nil, err
	}
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		variable, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(variable, envPrefix) {
			continue
		}
		name := flagOfVariable(variable)
		if near := flagWithDashes(flags, name); near != "" {
			return nil, usage("%s isn't a setting; did you mean %s?", variable, variableOfFlag(near))
		}
		// A variable without a flag may be for another command or program. For example, Kubernetes
		// sets some for every service.
		if f := flags.Lookup(name); f != nil && !f.Changed && name != temporaryFlag {
			if err := set(f, value, variable, variable); err != nil {
				return nil, usage("%s %q: %w", variable, value, err)
			}
		}
	}
	return applyFile(flags, flags.Lookup(configFlag).Value.String())
}

// flagWithDashes returns the flag whose name differs from the given one only in its dashes, or "".
func flagWithDashes(flags *pflag.FlagSet, name string) (near string) {
	plain := func(name string) string { return strings.ReplaceAll(name, "-", "") }
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != name && plain(f.Name) == plain(name) {
			near = f.Name
		}
	})
	return near
}

// applyFile sets the remaining flags from a file, if there is one, and returns the file's inboxes.
// An unknown setting is an error, so that typos are noticed.
func applyFile(flags *pflag.FlagSet, path string) ([]inbox.Inbox, error) {
	if path == "" {
		return nil, nil
	}
	file, err := readSettings(path)
	if err != nil {
		return nil, err
	}
	inboxes, err := readInboxes(file)
	if err != nil {
		return nil, err
	}
	delete(file.settings, inboxTable)
	for _, name := range slices.Sorted(maps.Keys(file.settings)) {
		f := flags.Lookup(name)
		if f == nil || name == configFlag || name == temporaryFlag || name == "help" {
			return nil, file.wrong(name, "unknown setting %q; %s", name, advice(flags, name))
		}
		if f.Changed {
			continue
		}
		place := fmt.Sprintf("%s:%d: %s", path, file.lines[name], name)
		if err := set(f, textOf(file.settings[name]), path, place); err != nil {
			return nil, file.wrong(name, "%w", err)
		}
	}
	return inboxes, nil
}

// advice suggests the setting that the user probably meant, or else lists all settings.
func advice(flags *pflag.FlagSet, name string) string {
	known := flagNames(flags, configFlag, temporaryFlag, "help")
	if near := similar(strings.ReplaceAll(name, "_", "-"), append(known, inboxTable)); len(near) > 0 {
		return fmt.Sprintf("did you mean %s?", strings.Join(near, " or "))
	}
	return fmt.Sprintf("the settings are %s, and [%s.NAME]", strings.Join(known, ", "), inboxTable)
}

// settingsFile is a configuration file.
type settingsFile struct {
	path string
	text []byte
	// settings has the values by name. Tables are maps.
	settings map[string]any
	// lines has the line numbers by full name, such as inbox.github.topic.
	lines map[string]int
}

func readSettings(path string) (*settingsFile, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, usage("--%s %q: must be a TOML file: %w", configFlag, path, err)
	}
	f := &settingsFile{path: path, text: text, lines: linesOf(text)}
	if err := toml.Unmarshal(text, &f.settings); err != nil {
		bad, ok := errors.AsType[*toml.DecodeError](err)
		if !ok {
			return nil, usage("%s: must be a TOML file: %w", path, err)
		}
		line, _ := bad.Position()
		return nil, f.wrongLine(line, "must be TOML: %s", f.correction(line, err))
	}
	return f, nil
}

// linesOf returns the line number of each setting and table in a TOML file.
func linesOf(text []byte) map[string]int {
	lines, table := make(map[string]int), ""
	var p unstable.Parser
	p.Reset(text)
	for p.NextExpression() {
		e, name := p.Expression(), ""
		if e.Kind == unstable.KeyValue {
			name = table
		}
		for key := e.Key(); key.Next(); {
			name = strings.TrimPrefix(name+"."+string(key.Node().Data), ".")
			if lines[name] == 0 {
				lines[name] = p.Shape(key.Node().Raw).Start.Line
			}
		}
		if e.Kind != unstable.KeyValue {
			table = name
		}
	}
	return lines
}

// setting matches a line that could be a setting in another format, or one whose text has no
// quotes.
var setting = regexp.MustCompile(`^\s*([\w-]+)\s*[=:]\s*["']?([^"'\[{#]+?)["']?\s*(#.*)?$`)

// correction suggests a correction for a line that isn't TOML, or else returns the parser's
// message.
func (f *settingsFile) correction(line int, err error) string {
	if m := setting.FindStringSubmatch(f.line(line)); m != nil {
		if meant := fmt.Sprintf("%s = %q", m[1], m[2]); !strings.HasPrefix(f.line(line), meant) {
			return "write " + withoutSecret(meant)
		}
	}
	return strings.TrimPrefix(err.Error(), "toml: ")
}

// wrong returns an error about a setting or a table, given by its full name. The error shows the
// line.
func (f *settingsFile) wrong(name, format string, args ...any) error {
	line := f.lines[name]
	for line == 0 && name != "" { // A setting in braces has the line of its table.
		name = name[:max(0, strings.LastIndexByte(name, '.'))]
		line = f.lines[name]
	}
	return f.wrongLine(line, format, args...)
}

func (f *settingsFile) wrongLine(line int, format string, args ...any) error {
	return usage("%s:%d: %s: %w", f.path, line, withoutSecret(f.line(line)), fmt.Errorf(format, args...))
}

// line returns the text of a line. The first one has the number 1.
func (f *settingsFile) line(number int) string {
	lines := strings.Split(string(f.text), "\n")
	if number < 1 || number > len(lines) {
		return ""
	}
	return strings.TrimSpace(lines[number-1])
}

var secretValue = regexp.MustCompile(`(?i)((secret|token|key|pass)[\w-]*["']?\s*[=:]|oncelog_|whsec_).*`)

// withoutSecret removes everything from a line that could be a secret. The user may have written
// the secret instead of its file's name, and errors end up in logs.
func withoutSecret(line string) string { return secretValue.ReplaceAllString(line, "$1 …") }

// checkEmpty returns an error if a flag on the command line is empty, except for those in except.
// Usually, the cause is a shell variable that isn't set. The flag's default could have a very
// different effect: a node with an empty --join would bootstrap its own cluster.
func checkEmpty(flags *pflag.FlagSet, except ...string) (err error) {
	flags.Visit(func(f *pflag.Flag) {
		if isEmpty(f) && !slices.Contains(except, f.Name) {
			err = usage("--%s \"\": %w", f.Name, errEmpty)
		}
	})
	return err
}

// rejectEmpty is checkEmpty for commands that would otherwise read, publish or allow the wrong
// thing: with an empty --topic, a program would get the events of all topics. It accepts empty
// flags for reaching the nodes, because they do no such harm.
func rejectEmpty(cmd *cobra.Command, _ []string) error {
	return checkEmpty(cmd.Flags(), "targets", "ca-file", "token-file")
}

var errEmpty = errors.New("must not be empty; leave it out for the default")

func isEmpty(f *pflag.Flag) bool {
	list, isList := f.Value.(pflag.SliceValue)
	return f.Value.String() == "" || isList && len(list.GetSlice()) == 0
}

// textOf returns a value from a file in the format of the command line.
func textOf(value any) string {
	list, ok := value.([]any)
	if !ok {
		return fmt.Sprint(value)
	}
	parts := make([]string, len(list))
	for i, v := range list {
		parts[i] = fmt.Sprint(v)
	}
	return strings.Join(parts, ",")
}

// set sets a flag as the command line does. source is where the value comes from, and place is its
// name in errors. The error describes valid values.
func set(f *pflag.Flag, text, source, place string) error {
	if text == "" {
		return errEmpty
	}
	if err := f.Value.Set(text); err != nil {
		return fmt.Errorf("must be %s", expectedValue(f, err))
	}
	if isEmpty(f) {
		return errEmpty
	}
	f.Changed = true
	if f.Annotations == nil {
		f.Annotations = make(map[string][]string)
	}
	f.Annotations[sourceKey] = []string{source, place}
	return nil
}

func flagOfVariable(name string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, envPrefix)), "_", "-")
}

func variableOfFlag(name string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// hasConfig reports whether a command was given a configuration file.
func hasConfig(flags *pflag.FlagSet) bool {
	f := flags.Lookup(configFlag)
	return f != nil && !isTemporary(flags) && cmp.Or(f.Value.String(), os.Getenv(variableOfFlag(configFlag))) != ""
}

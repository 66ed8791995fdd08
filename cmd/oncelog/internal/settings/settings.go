package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/internal/textfile"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// ConfigFlag names the configuration file.
const ConfigFlag = "config"

// Apply sets the flags that are not on the command line, first from the environment, then
// from the file in --config. It parses values in the same way as the command line. It returns the
// inboxes, which only the file can contain.
func Apply(flags *pflag.FlagSet) ([]inbox.Inbox, error) {
	if err := cli.CheckEmpty(flags); err != nil {
		return nil, err
	}
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		variable, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(variable, cli.EnvPrefix) {
			continue
		}
		name := flagOfVariable(variable)
		if near := flagWithDashes(flags, name); near != "" {
			return nil, cli.Usagef("%s isn't a setting; did you mean %s?", variable, VariableOfFlag(near))
		}
		// A variable without a flag may be for another command or program. For example, Kubernetes
		// sets some for every service.
		if f := flags.Lookup(name); f != nil && !f.Changed && !isForTests(name) {
			if err := set(f, value, variable, variable); err != nil {
				return nil, cli.Usagef("%s %q: %w", variable, value, err)
			}
		}
	}
	return ApplyFile(flags, flags.Lookup(ConfigFlag).Value.String())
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

// ApplyFile sets the remaining flags from a file, if there is one, and returns the file's inboxes.
// An unknown setting is an error, so that typos are noticed.
func ApplyFile(flags *pflag.FlagSet, path string) ([]inbox.Inbox, error) {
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
	delete(file.settings, InboxTable)
	for _, name := range slices.Sorted(maps.Keys(file.settings)) {
		f := flags.Lookup(name)
		if f == nil || name == ConfigFlag || isForTests(name) || name == "help" {
			return nil, file.wrong(file.lineOf(name), "unknown setting %q; %s", name, advice(flags, name))
		}
		if f.Changed {
			continue
		}
		place := fmt.Sprintf("%s:%d: %s", path, file.lineOf(name), name)
		if err := set(f, textOf(file.settings[name]), path, place); err != nil {
			return nil, file.wrong(file.lineOf(name), "%w", err)
		}
	}
	return inboxes, nil
}

// advice suggests the setting that the user probably meant, or else lists all settings.
func advice(flags *pflag.FlagSet, name string) string {
	known := cli.FlagNames(flags, ConfigFlag, TemporaryFlag, ApplyFlag, ClockFlag, "help")
	if meant := query.Closest(name, append(known, InboxTable)); meant != "" {
		return "did you mean " + meant + "?"
	}
	return fmt.Sprintf("the settings are %s, and [%s.NAME]", strings.Join(known, ", "), InboxTable)
}

// settingsFile is a configuration file.
type settingsFile struct {
	path string
	text []byte
	// settings has the values by name. Tables are maps.
	settings map[string]any
	// lineOf returns the line number of a setting or a table, such as inbox, github, topic.
	lineOf func(keys ...string) int
}

func readSettings(path string) (*settingsFile, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, cli.Usagef("--%s %q: must be a TOML file: %w", ConfigFlag, path, err)
	}
	f := &settingsFile{path: path, text: text}
	f.settings, f.lineOf, err = definitions.DecodeTOML(path, text, `name = "n1" or join = ["a:7946", "b:7946"]`)
	if problems, ok := errors.AsType[definitions.Problems](err); ok {
		return nil, f.wrong(problems[0].Line, "%s", withoutSecret(problems[0].Detail))
	}
	if err != nil {
		return nil, cli.UsageError{Err: err}
	}
	return f, nil
}

// wrong returns an error that shows a line.
func (f *settingsFile) wrong(line int, format string, args ...any) error {
	return cli.Usagef("%s:%d: %s: %w", f.path, line, withoutSecret(f.line(line)), fmt.Errorf(format, args...))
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
		return cli.ErrEmpty
	}
	if err := f.Value.Set(text); err != nil {
		return fmt.Errorf("must be %s", cli.ExpectedValue(f, err))
	}
	if cli.IsEmpty(f) {
		return cli.ErrEmpty
	}
	f.Changed = true
	if f.Annotations == nil {
		f.Annotations = make(map[string][]string)
	}
	f.Annotations[SourceKey] = []string{source, place}
	return nil
}

func flagOfVariable(name string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, cli.EnvPrefix)), "_", "-")
}

// VariableOfFlag returns the environment variable that sets a flag.
func VariableOfFlag(name string) string {
	return cli.EnvPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// HasConfig reports whether a command was given a configuration file.
func HasConfig(flags *pflag.FlagSet) bool {
	f := flags.Lookup(ConfigFlag)
	return f != nil && !IsTemporary(flags) && cmp.Or(f.Value.String(), os.Getenv(VariableOfFlag(ConfigFlag))) != ""
}

// SourceKey is the annotation of a flag that was changed by set. It contains the source and the
// place.
const SourceKey = "source"

// PlaceOf returns the name for a flag's value in errors, so that the user finds it: --join,
// ONCELOG_JOIN or oncelog.toml:3: join.
func PlaceOf(flags *pflag.FlagSet, name string) string {
	if sources := flags.Lookup(name).Annotations[SourceKey]; len(sources) > 0 {
		return sources[1]
	}
	return "--" + name
}

// TemporaryFlag only works on the command line, so that no stray variable makes a node discard its data.
const TemporaryFlag = "temporary"

// ApplyFlag names the definitions of a temporary node, so it isn't a setting either.
const ApplyFlag = "apply"

// ClockFlag gives a temporary node a test clock, which can delete data. Only the command line may ask for that.
const ClockFlag = "clock"

func isForTests(flag string) bool {
	return flag == TemporaryFlag || flag == ApplyFlag || flag == ClockFlag
}

// IsTemporary reports whether the command line has --temporary.
func IsTemporary(flags *pflag.FlagSet) bool {
	temporary, _ := flags.GetBool(TemporaryFlag) // Only serve has the flag.
	return temporary
}

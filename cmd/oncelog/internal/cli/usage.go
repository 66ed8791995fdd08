package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// UsageError means that the command line, the environment or the configuration file is invalid.
type UsageError struct{ Err error }

func (e UsageError) Error() string { return e.Err.Error() }

func (e UsageError) Unwrap() error { return e.Err }

// Usagef returns a [UsageError] with a message that is formatted as by [fmt.Errorf].
func Usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// MaxArgs returns an error if a command has more than n arguments.
func MaxArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) <= n {
			return nil
		}
		if hint := hintFor(cmd, args[n]); hint != "" {
			return Usagef("unexpected argument %q: %s", args[n], hint)
		}
		if topic := cmd.Flags().Lookup("topic"); topic != nil && topic.Usage == TopicHelp {
			return Usagef("unexpected argument %q: to select a topic, write --topic %s",
				args[n], shellwords.Quote(flagtype.Join(args[n])))
		}
		return Usagef("unexpected argument %q: %s accepts %s, and flags",
			args[n], cmd.CommandPath(), english.Count(n, "argument"))
	}
}

// FlagError explains which flag is invalid and what it accepts.
func FlagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	var bad *pflag.InvalidValueError
	var missing *pflag.ValueRequiredError
	switch {
	case errors.As(err, &unknown):
		return unknownFlagError(cmd, dashed(unknown.GetSpecifiedName()))
	case errors.As(err, &bad):
		expected := ExpectedValue(bad.GetFlag(), bad.Unwrap())
		return Usagef("--%s %q: must be %s", bad.GetFlag().Name, bad.GetValue(), expected)
	case errors.As(err, &missing):
		return Usagef("--%s: a value is required: %s",
			missing.GetFlag().Name, ExpectedValue(missing.GetFlag(), errors.New("see the help")))
	}
	return UsageError{Err: err}
}

func unknownFlagError(cmd *cobra.Command, flag string) error {
	// The flag may belong to a command whose name is wrong.
	if args := cmd.Flags().Args(); len(args) > 0 && (!cmd.HasParent() || hintFor(cmd, args[0]) != "") {
		return CheckCommand(cmd, args)
	}
	if hint := hintFor(cmd, flag); hint != "" {
		return Usagef("unknown flag %s; %s", flag, hint)
	}
	return Usagef("unknown flag %s; the flags of %s are --%s", flag, cmd.CommandPath(), strings.Join(FlagNames(cmd.Flags()), ", --"))
}

// ExpectedValue describes the values that a flag accepts. For this program's own types, that is the
// text of cause.
func ExpectedValue(f *pflag.Flag, cause error) string {
	switch f.Value.Type() {
	case "int", "int64":
		return "a whole number"
	case "uint", "uint64":
		return "a whole number of 0 or more"
	case "uintSlice":
		return "a list of whole numbers, such as 6,7,8"
	case "float64":
		return "a number"
	case "bool":
		return "true or false"
	case "string":
		return "a text"
	case "stringSlice":
		return "a list such as a,b,c"
	}
	return cause.Error()
}

func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// FlagNames returns the names of all flags that aren't hidden, except for those in except.
func FlagNames(flags *pflag.FlagSet, except ...string) (names []string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && !slices.Contains(except, f.Name) {
			names = append(names, f.Name)
		}
	})
	return names
}

// ParseTime parses the value of a flag with a time: a timestamp, or a duration before now. If ahead
// is set, the duration is after now. Without a value, the time is zero.
func ParseTime(flag, text string, ahead bool) (time.Time, error) {
	if text == "" || !ahead {
		return ParseTimeIn(flag, text, time.UTC)
	}
	at, err := oncelog.ParseTimestamp(text)
	if err == nil {
		return at, nil
	}
	if d, err := query.ParseDuration(text); err == nil && d > 0 {
		return time.Now().Add(d), nil
	}
	return time.Time{}, Usagef("--%s %q: %w; for a time in the future, write 12h or 30d", flag, text, err)
}

// CheckEmpty returns an error if a flag on the command line is empty, except for those in except.
// Usually, the cause is a shell variable that isn't set. The flag's default could have a very
// different effect: a node with an empty --join would bootstrap its own cluster.
func CheckEmpty(flags *pflag.FlagSet, except ...string) (err error) {
	flags.Visit(func(f *pflag.Flag) {
		if IsEmpty(f) && !slices.Contains(except, f.Name) {
			err = Usagef("--%s \"\": %w", f.Name, ErrEmpty)
		}
	})
	return err
}

// RejectEmpty is CheckEmpty for commands that would otherwise read, publish or allow the wrong
// thing: with an empty --topic, a program would get the events of all topics. It accepts empty
// flags for reaching the nodes, because they do no such harm.
func RejectEmpty(cmd *cobra.Command, _ []string) error {
	return CheckEmpty(cmd.Flags(), "targets", "ca-file", "token-file")
}

// ErrEmpty is the reason for rejecting a flag or a setting with an empty value.
var ErrEmpty = errors.New("must not be empty; leave it out for the default")

// IsEmpty reports whether a flag's value is an empty text or an empty list.
func IsEmpty(f *pflag.Flag) bool {
	list, isList := f.Value.(pflag.SliceValue)
	return f.Value.String() == "" || isList && len(list.GetSlice()) == 0
}

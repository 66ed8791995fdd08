package main

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/node/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// usageError means that the command line, the environment or the configuration file is invalid.
type usageError struct{ Err error }

func (e usageError) Error() string { return e.Err.Error() }

func (e usageError) Unwrap() error { return e.Err }

func usage(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// similar returns the names that someone may have meant by a wrong one.
func similar(wrong string, names []string) []string {
	// Cobra finds commands with similar names. A longer name may have more mistakes.
	root := &cobra.Command{SuggestionsMinimumDistance: max(2, len(wrong)/4)}
	for _, name := range names {
		if !strings.Contains(name, " ") { // Cobra interprets the rest of the name as arguments.
			root.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
		}
	}
	return root.SuggestionsFor(wrong)
}

// maxArgs returns an error if a command has more than n arguments.
func maxArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) <= n {
			return nil
		}
		if topic := cmd.Flags().Lookup("topic"); topic != nil && topic.Usage == topicHelp {
			return usage("unexpected argument %q: to select a topic, write --topic %s",
				args[n], shellwords.Quote(flagtype.Join(args[n])))
		}
		return usage("unexpected argument %q: %s accepts %s, and flags",
			args[n], cmd.CommandPath(), console.Count(n, "argument"))
	}
}

// flagError explains which flag is invalid and what it accepts.
func flagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	var bad *pflag.InvalidValueError
	var missing *pflag.ValueRequiredError
	switch {
	case errors.As(err, &unknown) && !cmd.HasParent() && cmd.Flags().NArg() > 0:
		// The flags belong to a command whose name is wrong.
		return checkCommand(cmd, cmd.Flags().Args())
	case errors.As(err, &unknown):
		return usage("unknown flag %s; the flags of %s are %s",
			dashed(unknown.GetSpecifiedName()), cmd.CommandPath(), "--"+strings.Join(flagNames(cmd.Flags()), ", --"))
	case errors.As(err, &bad):
		expected := expectedValue(bad.GetFlag(), bad.Unwrap())
		return usage("--%s %q: must be %s", bad.GetFlag().Name, bad.GetValue(), expected)
	case errors.As(err, &missing):
		return usage("--%s: a value is required: %s",
			missing.GetFlag().Name, expectedValue(missing.GetFlag(), errors.New("see the help")))
	}
	return usageError{Err: err}
}

// expectedValue describes the values that a flag accepts. For this program's own types, that is the
// text of cause.
func expectedValue(f *pflag.Flag, cause error) string {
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

// flagNames returns the names of all flags that aren't hidden, except for those in except.
func flagNames(flags *pflag.FlagSet, except ...string) (names []string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && !slices.Contains(except, f.Name) {
			names = append(names, f.Name)
		}
	})
	return names
}

// checkAddr checks that an address is a host:port. place is a result of placeOf.
func checkAddr(place, addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil {
		return usage("%s %q: must be host:port, such as 127.0.0.1:8080", place, addr)
	}
	return nil
}

// parseTime parses the value of a flag with a time: a timestamp, or a duration before now. If ahead
// is set, the duration is after now. Without a value, the time is zero.
func parseTime(flag, text string, ahead bool) (time.Time, error) {
	if text == "" || !ahead {
		return parseTimeIn(flag, text, time.UTC)
	}
	at, err := oncelog.ParseTimestamp(text)
	if err == nil {
		return at, nil
	}
	if d, err := query.ParseDuration(text); err == nil && d > 0 {
		return time.Now().Add(d), nil
	}
	return time.Time{}, usage("--%s %q: %w; for a time in the future, write 12h or 30d", flag, text, err)
}

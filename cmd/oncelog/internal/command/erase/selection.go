package erase

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Selection has the flags and arguments that select events to erase, from a cluster or from exported files.
type Selection struct {
	cli.Selection
	cli.Confirmation
	// Verb replaces "erased" in the errors of Complete, for another command that can't be undone.
	Verb string
	// Positions has the sorted positions in the arguments, and Selects is set if there are selectors instead.
	Positions []uint64
	Selects   bool
}

// ErrNoSelection means that a command has neither positions nor selectors.
var ErrNoSelection = cli.Usagef("give the positions of the events, or select them with flags such as --topic and --where")

// Declare declares the selectors, --yes and --dry-run.
func (s *Selection) Declare(flags *pflag.FlagSet) {
	s.Selection.Declare(flags)
	s.DeclareStored(flags)
	s.Confirmation.Declare(flags)
}

// Complete checks the arguments and flags. It rejects anything that may come from a shell variable
// that isn't set, because the command would then erase other events than intended.
func (s *Selection) Complete(args []string, changed func(string) bool) error {
	for _, arg := range args {
		if err := s.addPositions(arg); err != nil {
			return err
		}
	}
	slices.Sort(s.Positions)
	s.Positions = slices.Compact(s.Positions)
	q := &s.Query
	if i := slices.IndexFunc(q.Where, query.HasEmptyValue); i >= 0 {
		return cli.Usagef("--where %q: the value must not be empty", q.Where[i])
	}
	if slices.ContainsFunc(slices.Concat(q.Where, q.Search),
		func(text string) bool { return strings.TrimSpace(text) == "" }) {
		return cli.Usagef("--where and --search must not be empty")
	}
	if changed("before") && q.Before == 0 {
		return cli.Usagef("--before 0: must be 1 or more")
	}
	if err := s.Selection.Complete(); err != nil {
		return err
	}
	if err := s.CheckMeaning(); err != nil {
		return s.Explain(err)
	}
	if doubts := s.Doubts(); len(doubts) > 0 {
		return cli.Usagef("nothing was %s: %s", cmp.Or(s.Verb, "erased"), cli.WarningText(doubts[0]))
	}
	selectors := []string{"topic", "topics", "where", "search", "event-id", "source", "before", "since", "until"}
	s.Selects = q.After > 0 || slices.ContainsFunc(selectors, changed)
	if s.Selects && len(args) > 0 {
		return cli.Usagef("give either positions or selectors such as --topic, not both")
	}
	return nil
}

// Explain turns a mistake in the selection into a usage error. It returns any other error as it is.
func (s *Selection) Explain(err error) error {
	if errors.Is(err, oncelog.ErrInvalidQuery) {
		return cli.Usagef("nothing was %s: %w", cmp.Or(s.Verb, "erased"), err)
	}
	return err
}

// addPositions adds a position such as 32, or a range such as 32-34.
func (s *Selection) addPositions(arg string) error {
	from, through, isRange := strings.Cut(strings.TrimSuffix(arg, ","), "-") // status lists lost erasures with commas
	if !isRange {
		through = from
	}
	first, badFirst := strconv.ParseUint(from, 10, 64)
	last, badLast := strconv.ParseUint(through, 10, 64)
	if badFirst != nil || badLast != nil || first == 0 || last < first {
		return cli.Usagef("%q is not the position of an event; to name an event by its key, use --topic and --event-id", arg)
	}
	count := last - first + 1
	if count > uint64(oncelog.MaxErased-len(s.Positions)) {
		return cli.Usagef("%q: a cluster can erase at most %s events", arg, console.Number(oncelog.MaxErased))
	}
	for i := range count {
		s.Positions = append(s.Positions, first+i)
	}
	return nil
}

// IsDoubtful reports whether a warning says that the selectors may match other events than
// intended. A field that no event has isn't a reason to fail if it only makes nothing match: an earlier
// run may have erased all events that had it.
func (s *Selection) IsDoubtful() bool {
	return slices.ContainsFunc(s.Warner.Printed, func(w oncelog.Warning) bool {
		// Complete has rejected a doubtful zone. Outdated rules are the machine's fault, and must not break a script.
		return !query.ExplainsNoMatch(w) && w.Parameter != "zone"
	})
}

// CheckWarnings returns an error if the events must not be erased because of a warning, even with --yes.
func (s *Selection) CheckWarnings() error {
	if s.IsDoubtful() && !s.DryRun {
		return cli.Usagef("nothing was erased, because the selection may not mean what you think; correct it, " +
			"or give the positions of the events")
	}
	return nil
}

// SayIfDoubtful tells the user of a dry run if CheckWarnings would stop a real one.
func (s *Selection) SayIfDoubtful(c *console.Console) {
	if s.IsDoubtful() {
		c.Say("without --dry-run, the command rejects a selection that gets such a warning")
	}
}

package publish

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// tally counts the results of published events.
type tally struct {
	stored, duplicates, conflicts, refused console.Number
	// skipped counts the invalid lines with --keep-going.
	skipped console.Number
	// tooOld counts the other lines that it has passed over, which are from firstTooOld to lastTooOld.
	tooOld                  console.Number
	firstTooOld, lastTooOld int
	// conflict is the first conflict. line is where its event starts in the input, or 0 without an
	// input.
	conflict oncelog.Receipt
	line     int
	// refusal is the first refused event, and refusalLine its line.
	refusal     oncelog.Receipt
	refusalLine int
}

func (t *tally) add(r *oncelog.Receipt, line int) {
	switch {
	case r.Conflict:
		t.conflicts++
		if t.conflicts == 1 {
			t.conflict = *r
			t.line = line
		}
	case r.Status == oncelog.Refused:
		t.refused++
		if t.refused == 1 {
			t.refusal = *r
			t.refusalLine = line
		}
	case r.Status == oncelog.Duplicate:
		t.duplicates++
	default:
		t.stored++
	}
}

func (t *tally) total() console.Number { return t.stored + t.duplicates + t.conflicts + t.refused }

func (t *tally) String() string {
	text := fmt.Sprintf("stored %s, duplicates %s, conflicts %s", t.stored, t.duplicates, t.conflicts)
	if t.refused > 0 {
		text += fmt.Sprintf(", refused %s", t.refused)
	}
	if skipped := t.skipped + t.tooOld; skipped > 0 {
		text += fmt.Sprintf(", skipped %s", skipped)
	}
	return text
}

func (t *tally) addTooOld(line int) {
	t.tooOld++
	t.firstTooOld = min(cmp.Or(t.firstTooOld, line), line)
	t.lastTooOld = max(t.lastTooOld, line)
}

// tooOldError returns one error for all events that were too old, because a growing file has more of them in each run.
func (t *tally) tooOldError() error {
	const reason = "too old to check for duplicates"
	switch t.tooOld {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("skipped line %d, which is %s; it may have been stored before its key expired", t.firstTooOld, reason)
	}
	return fmt.Errorf("skipped %s events from line %d to %d that are %s; they may have been stored before their keys expired",
		t.tooOld, t.firstTooOld, t.lastTooOld, reason)
}

// skippedError returns an error if lines were skipped.
func (t *tally) skippedError(isLogFile bool) error {
	if t.skipped == 0 {
		return nil
	}
	skipped := "skipped " + english.Count(t.skipped, "invalid line")
	if isLogFile { // a correction would change the ids of all later lines
		return errors.New(skipped)
	}
	return fmt.Errorf("%s; after a correction, publish everything again, which stores no event twice", skipped)
}

// conflictError returns an error that explains the conflicts, or nil if there are none.
func (t *tally) conflictError(at cli.Targets) error {
	if t.conflicts == 0 {
		return nil
	}
	events := "the event is not stored"
	switch {
	case t.conflicts > 1:
		events = fmt.Sprintf("%s events are not stored, the first on line %d", t.conflicts, t.line)
	case t.line > 0:
		events = fmt.Sprintf("the event on line %d is not stored", t.line)
	}
	look := slices.Concat([]string{"oncelog", "get"}, at.Arguments(), getArguments(&t.conflict))
	return fmt.Errorf("conflict: %s, because the log has another payload with the same event_id; "+
		"to see that one, run: %s", events, shellwords.Join(look))
}

// refusalError returns an error that explains the refusals, or nil if there are none.
func (t *tally) refusalError() error {
	switch {
	case t.refused == 0:
		return nil
	case t.refusalLine == 0:
		return t.refusal.Err()
	case t.refused == 1:
		return fmt.Errorf("line %d: %w", t.refusalLine, t.refusal.Err())
	}
	return fmt.Errorf("%s events were refused, the first on line %d: %w", t.refused, t.refusalLine, t.refusal.Err())
}

// getArguments returns the arguments of "oncelog get" that name the event of a receipt.
func getArguments(r *oncelog.Receipt) []string {
	switch {
	case strings.ContainsFunc(r.Topic+r.EventID, func(c rune) bool { return !unicode.IsPrint(c) }):
		// Invisible characters are escaped in messages, or get lost when someone copies them.
		return []string{strconv.FormatUint(r.ID, 10)}
	case strings.HasPrefix(r.Topic, "-") || strings.HasPrefix(r.EventID, "-"):
		return []string{"--", r.Topic, r.EventID}
	}
	return []string{r.Topic, r.EventID}
}

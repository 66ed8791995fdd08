package eventfile

import (
	"fmt"
	"slices"
	"strings"
)

// findings collects the warnings and doubts of one pass over an input. A doubt is about a valid event that is probably
// not what its author meant. People ignore a message that repeats for each line, so findings keeps only the first about
// each subject.
type findings struct {
	// asIs turns all doubts into warnings.
	asIs bool
	// text is the input, whose line is where the current event begins.
	text     *text
	subjects map[string]bool
	warnings []string
	doubts   DoubtError
	// judge, if set, adds the doubts about all rows so far. It must be called before reading stops.
	judge func()
}

// isNew reports whether this is the first finding about a subject.
func (f *findings) isNew(subject string) bool {
	if f.subjects[subject] {
		return false
	}
	if f.subjects == nil {
		f.subjects = make(map[string]bool)
	}
	f.subjects[subject] = true
	return true
}

func (f *findings) warn(subject, format string, args ...any) {
	if f.isNew(subject) {
		f.warnings = append(f.warnings, fmt.Sprintf(format, args...))
	}
}

// say adds a warning that is its own subject.
func (f *findings) say(format string, args ...any) {
	f.warn(fmt.Sprintf(format, args...), format, args...)
}

// takeWarnings returns the warnings that are new since the last call.
func (f *findings) takeWarnings() []string {
	taken := f.warnings
	f.warnings = nil
	return taken
}

// doubt adds a doubt about the current event.
func (f *findings) doubt(subject, format string, args ...any) {
	f.addDoubt(subject, "line %d: "+format, append([]any{f.text.line}, args...)...)
}

// doubtAllRows adds a doubt that also applies to the rows before the current one.
func (f *findings) doubtAllRows(format string, args ...any) {
	f.doubts.isAboutAllRows = true
	f.addDoubt("all rows", format, args...)
}

func (f *findings) addDoubt(subject, format string, args ...any) {
	subject = "doubt about " + subject
	switch {
	case f.asIs:
		f.warn(subject, format, args...)
	case f.isNew(subject):
		f.doubts.each = append(f.doubts.each, fmt.Sprintf(format, args...))
	}
}

// finish returns all doubts, or nil.
func (f *findings) finish() error {
	if f.judge != nil {
		f.judge()
	}
	if f.doubts.each == nil {
		return nil
	}
	return &f.doubts
}

// DoubtError lists the doubts about an input, each with its remedy. [Options.AsIs] accepts them.
type DoubtError struct {
	each           []string
	isAboutAllRows bool
	// unusedTime has the flags for a table's own times, if its events get the current time. That alone doesn't stop it.
	unusedTime string
}

func (e *DoubtError) Error() string {
	lines := slices.Clone(e.each)
	if e.unusedTime != "" {
		lines = append(lines, "the events would get the current time; for the time in each row, add "+e.unusedTime)
	}
	return strings.Join(append(lines, "to accept what you don't correct, add --as-is"), "\n")
}

package cli

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Selection has the flags that select events, for the commands events, tail and aggregate.
type Selection struct {
	Query              oncelog.Query
	Topics             []string
	Since, Until, Zone string
	// Warner is set by StartWarning.
	Warner *Warner

	eventID, source flagtype.Single
}

// The flags of all commands that read events.
const (
	TopicHelp   = "only events of these topics, or of topics with a prefix, such as 'order.*'"
	WholeFlag   = "whole"
	PartialFlag = "partial"
)

// Declare declares the flags that all three commands have.
func (s *Selection) Declare(flags *pflag.FlagSet) {
	flagtype.ListVarP(flags, &s.Topics, "topic", "t", TopicHelp)
	flagtype.ListVar(flags, (*[]string)(&s.Query.Allowed), "topics",
		"only events of topics that also match one of these")
	// These aren't lists, because their values may contain commas.
	flags.StringArrayVar(&s.Query.Where, "where", nil, "only events that meet a `condition`, such as 'status>=500', "+
		"user.country=DE, 'tags[]=trial', message~timeout or '!error'; repeat it for more")
	flags.StringArrayVar(&s.Query.Search, "search", nil,
		"only events whose payload contains this `text` in a value, ignoring case; repeat it for more")
	flags.Var((*flagtype.Position)(&s.Query.After), "after",
		"start after this position, the id of an event, or last for new events only")
	flags.Uint64Var(&s.Query.Whole, WholeFlag, 0,
		"continue even if retention removed events before this position, the id of an event")
	flags.StringVar(&s.Query.Log, "log", "", "id of the log that the position is from, "+
		"to notice if a restore has lost events: the cluster_id in \"oncelog status --output json\"")
}

// DeclareStored declares the flags that tail lacks, because they are for events already stored.
func (s *Selection) DeclareStored(flags *pflag.FlagSet) {
	flags.StringVar(&s.Query.EventID, "event-id", "", "only events with this event_id")
	flags.StringVar(&s.Query.Source, "source", "", "only events from this source")
	s.eventID.Wrap(flags.Lookup("event-id"))
	s.source.Wrap(flags.Lookup("source"))
	flags.Uint64Var(&s.Query.Before, "before", 0, "only events before this position, the id of an event")
	flags.StringVar(&s.Since, "since", "",
		"only events with this timestamp or a later one, such as 2026-01-01, today, this-month, or 1h for the last hour")
	flags.StringVar(&s.Until, "until", "", "only events with an earlier timestamp, in the same format as --since")
	flags.StringVar(&s.Zone, "zone", "", "time zone for times without an offset, such as Europe/Berlin (default UTC)")
}

// PartialVar declares the flag --partial.
func PartialVar(flags *pflag.FlagSet, partial *bool) {
	flags.BoolVar(partial, PartialFlag, false, "accept what retention has left, even if the result is then incomplete")
}

// WhatIsLeft returns q for a list that must not fail because its period has lost events. A position in After or Whole
// still reports its gap.
func WhatIsLeft(q oncelog.Query) oncelog.Query {
	if q.IsPeriod() && q.After == 0 && q.Whole == 0 {
		q.Partial = true
	}
	return q
}

// Complete sets the query from the flags, and checks it.
func (s *Selection) Complete() error {
	if err := cmp.Or(s.eventID.Check(), s.source.Check()); err != nil {
		return Usagef("%w; run the command once for each", err)
	}
	if slices.Contains(s.Query.Search, "") { // usually a variable that isn't set
		return Usagef(`--search "": must not be empty, because every text contains that`)
	}
	if err := query.Check(s.Query.Where, s.Query.Search); err != nil {
		return FlagFault(err)
	}
	zone, err := query.LoadZone(s.Zone)
	if err != nil {
		return FlagFault(err)
	}
	if s.Query.Since, err = ParseTimeIn("since", s.Since, zone); err != nil {
		return err
	}
	if s.Query.Until, err = ParseTimeIn("until", s.Until, zone); err != nil {
		return err
	}
	s.Query.Until = query.EndOfRange(s.Query.Since, s.Query.Until, s.Since, s.Until)
	if !slices.ContainsFunc(s.Topics, func(topic string) bool { return strings.HasSuffix(topic, "*") }) {
		s.Query.Topics = s.Topics
		return nil
	}
	patterns := oncelog.TopicPatterns(s.Topics)
	if s.Query.Allowed != nil {
		patterns = patterns.And(s.Query.Allowed)
	}
	s.Query.Allowed = patterns
	return nil
}

// CheckMeaning returns an error if a complete selection can't mean what its author thinks, as with customer!='test'.
func (s *Selection) CheckMeaning() error {
	if err := query.CheckSelection(s.Query.Where, s.Query.Since, s.Query.Until); err != nil {
		return FlagFault(err)
	}
	return nil
}

// FlagFault returns the usage error for an error of package query. Its text begins with the name of
// a parameter, which is also the name of the flag.
func FlagFault(err error) error { return Usagef("--%w", err) }

// ParseTimeIn parses the value of a flag with a timestamp, or a duration before now. Without a value,
// the time is zero.
func ParseTimeIn(flag, text string, zone *time.Location) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	at, err := query.ParseTime(text, zone, time.Now())
	if err != nil {
		return at, Usagef("--%s %q: %w", flag, text, err)
	}
	return at, nil
}

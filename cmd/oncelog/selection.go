package main

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// selection has the flags that select events, for the commands events, tail and aggregate.
type selection struct {
	query              oncelog.Query
	topics             []string
	since, until, zone string
	// warner is set by startWarning.
	warner *warner
}

// The flags of all commands that read events.
const (
	topicHelp = "only events of these topics, or of topics with a prefix, such as 'order.*'"
	wholeFlag = "whole"
)

// declare declares the flags that all three commands have.
func (s *selection) declare(flags *pflag.FlagSet) {
	flagtype.ListVarP(flags, &s.topics, "topic", "t", topicHelp)
	flagtype.ListVar(flags, (*[]string)(&s.query.Allowed), "topics",
		"only events of topics that also match one of these")
	// These aren't lists, because their values may contain commas.
	flags.StringArrayVar(&s.query.Where, "where", nil, "only events that meet a `condition`, such as 'status>=500', "+
		"user.country=DE, 'tags[]=trial', message~timeout or '!error'; repeat it for more")
	flags.StringArrayVar(&s.query.Search, "search", nil,
		"only events whose payload contains this `text` in a value, ignoring case; repeat it for more")
	flags.Var((*flagtype.Position)(&s.query.After), "after",
		"start after this position, the id of an event, or last for new events only")
	flags.Uint64Var(&s.query.Whole, wholeFlag, 0,
		"continue even if retention removed events before this position, the id of an event")
	flags.StringVar(&s.query.Log, "log", "", "id of the log that the position is from, "+
		"to notice if a restore has lost events: the cluster_id in \"oncelog status --output json\"")
}

// declareStored declares the flags that tail lacks, because they are for events already stored.
func (s *selection) declareStored(flags *pflag.FlagSet) {
	flags.StringVar(&s.query.EventID, "event-id", "", "only events with this event_id")
	flags.StringVar(&s.query.Source, "source", "", "only events from this source")
	flags.Uint64Var(&s.query.Before, "before", 0, "only events before this position, the id of an event")
	flags.StringVar(&s.since, "since", "",
		"only events with this timestamp or a later one, such as 2026-01-01, today, this-month, or 1h for the last hour")
	flags.StringVar(&s.until, "until", "", "only events with an earlier timestamp, in the same format as --since")
	flags.StringVar(&s.zone, "zone", "", "time zone for times without an offset, such as Europe/Berlin (default UTC)")
}

// complete sets the query from the flags, and checks it.
func (s *selection) complete() error {
	if slices.Contains(s.query.Search, "") { // usually a variable that isn't set
		return usage(`--search "": must not be empty, because every text contains that`)
	}
	if err := query.Check(s.query.Where, s.query.Search); err != nil {
		return flagFault(err)
	}
	zone, err := query.LoadZone(s.zone)
	if err != nil {
		return flagFault(err)
	}
	if s.query.Since, err = parseTimeIn("since", s.since, zone); err != nil {
		return err
	}
	if s.query.Until, err = parseTimeIn("until", s.until, zone); err != nil {
		return err
	}
	if !slices.ContainsFunc(s.topics, func(topic string) bool { return strings.HasSuffix(topic, "*") }) {
		s.query.Topics = s.topics
		return nil
	}
	patterns := oncelog.TopicPatterns(s.topics)
	if s.query.Allowed != nil {
		patterns = patterns.And(s.query.Allowed)
	}
	s.query.Allowed = patterns
	return nil
}

// flagFault returns the usage error for an error of package query. Its text begins with the name of
// a parameter, which is also the name of the flag.
func flagFault(err error) error { return usage("--%w", err) }

// parseTimeIn parses the value of a flag with a timestamp, or a duration before now. Without a value,
// the time is zero.
func parseTimeIn(flag, text string, zone *time.Location) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	at, err := query.ParseTime(text, zone, time.Now())
	if err != nil {
		return at, usage("--%s %q: %w", flag, text, err)
	}
	return at, nil
}

package metering

import "github.com/oncelog/oncelog"

// Refusals returns a warning if a query asks for one key, and the event with that key was refused. It
// reveals nothing about topics outside of visible, unless that is nil.
func (s *Service) Refusals(q *oncelog.Query, visible oncelog.TopicPatterns) []oncelog.Warning {
	if len(q.Topics) != 1 || q.EventID == "" || max(len(q.Topics[0]), len(q.EventID)) > oncelog.MaxNameBytes ||
		visible != nil && !visible.Match(q.Topics[0]) {
		return nil
	}
	// If the store can't be read, the query itself reports that.
	o, found, _ := s.Store.Lookup(&oncelog.Event{Topic: q.Topics[0], EventID: q.EventID})
	if !found || !o.IsRefused() {
		return nil
	}
	which := "a meter that has been removed"
	if m := s.Store.MeterSet().Numbered(o.Refusal.Meter); m != nil {
		which = "the meter " + m.Name
	}
	return []oncelog.Warning{{
		Code: oncelog.WarnRefused, Parameter: "event_id", Value: q.EventID,
		Detail: "it was refused by a limit on " + which + "; to try again, use a new event_id",
	}}
}

package erase

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/meter"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// meterRows is the rows of one meter that "erase --meters" forgets.
type meterRows struct {
	Meter string `json:"meter"`
	Rows  uint64 `json:"rows"`
}

// checkMeters returns an error if a selector means nothing for a meter's rows, because all rows of a
// group would go although only some of its events do.
func (o *eraseOptions) checkMeters(changed func(string) bool) error {
	if len(o.Query.Where) == 0 {
		return cli.Usagef("--meters needs --where, as in --where customer=acme")
	}
	for _, flag := range []string{"search", "event-id", "source", "after", "before", "since", "until"} {
		if changed(flag) {
			return cli.Usagef("--meters forgets whole groups, so it can't be combined with --%s", flag)
		}
	}
	if err := query.CheckExactNumbers(o.Query.Where); err != nil {
		return cli.FlagFault(err)
	}
	return nil
}

// selectedOf returns those of a meter's topics, or the parts of them, that the selectors include.
func (o *eraseOptions) selectedOf(m *oncelog.Meter) oncelog.TopicPatterns {
	topics := m.AllTopics()
	for _, selected := range []oncelog.TopicPatterns{o.Query.Topics, o.Query.Allowed} {
		if selected != nil {
			topics = topics.And(selected)
		}
	}
	return topics
}

// selectsAllTopicsOf reports whether a meter counts only selected topics. Otherwise, its rows also have
// the bill for events that stay.
func (o *eraseOptions) selectsAllTopicsOf(m *oncelog.Meter) bool {
	selected := o.selectedOf(m)
	return !slices.ContainsFunc(m.AllTopics(), func(topic string) bool { return !slices.Contains(selected, topic) })
}

// selectsRowsOf reports whether the selectors name groups of a meter: it counts one of the selected
// topics, and each condition is FIELD=VALUE for one of its fields.
func (o *eraseOptions) selectsRowsOf(m *oncelog.Meter) bool {
	plan, err := query.NewMeterPlan(m, nil)
	if err != nil {
		return false
	}
	if _, err := plan.SelectToForget(o.Query.Where); err != nil {
		return false
	}
	return len(o.selectedOf(m)) > 0
}

// previewMeters finds the rows to forget if there is --meters. It also names the meters that will keep
// the totals of the events, which have these topics.
func (o *eraseOptions) previewMeters(
	ctx context.Context, c *console.Console, log *client.Client, topics map[string]bool,
) error {
	if !o.meters && len(topics) == 0 {
		return nil
	}
	all, err := log.Meters(ctx, oncelog.Linearizable)
	if err != nil && o.meters { // without --meters, an erasure doesn't depend on them
		return err
	}
	var counting []oncelog.Meter
	var withRows []string
	for _, m := range all {
		switch selected := o.selectsRowsOf(&m.Meter); {
		case selected && o.meters && !o.selectsAllTopicsOf(&m.Meter):
			return cli.Usagef("nothing was erased: the meter %s counts %s, so --meters would also forget the totals of "+
				"topics that you didn't select; select all its topics, or leave out --meters",
				m.Name, strings.Join(m.AllTopics(), ", "))
		case selected && o.meters:
			if err := o.previewRows(ctx, cli.ForPreview(c, o.Output), log, &m); err != nil {
				return fmt.Errorf("nothing was erased: %w", err)
			}
		case !slices.ContainsFunc(slices.Collect(maps.Keys(topics)), m.AllTopics().Match):
		case selected && o.selectsAllTopicsOf(&m.Meter):
			counting = append(counting, m.Meter)
			withRows = append(withRows, m.Name)
		default:
			counting = append(counting, m.Meter)
			sayWhatStays(c, &m.Meter)
		}
	}
	if len(counting) > 0 {
		warnOfNoRefund(c, counting)
	}
	if len(o.rows) > 0 {
		c.Say("--meters will %s", meter.WhatForgettingResets(o.Query.Where))
	}
	if where := strings.Join(o.Query.Where, " and "); len(withRows) > 0 {
		c.Say("these meters keep their rows for %s, unless you add --meters: %s", where, strings.Join(withRows, ", "))
		c.Say("--meters would %s", meter.WhatForgettingResets(o.Query.Where))
	} else if o.meters && len(o.rows) == 0 {
		c.Say("no meter has rows that %s selects; each condition must be FIELD=VALUE for a field of its --by", where)
	}
	return nil
}

// warnOfNoRefund names the meters that keep counting erased events. Another event can only cancel a sum, not a count.
func warnOfNoRefund(c *console.Console, meters []oncelog.Meter) {
	var names, others []string
	refunding := make(map[string][]string) // by the topic of their refunds
	for _, m := range meters {
		names = append(names, m.Name)
		if m.Sum == "" && len(m.Also.Sum) == 0 {
			continue
		}
		if to := refundTopicOf(&m); to != "" {
			refunding[to] = append(refunding[to], m.Name)
		} else {
			others = append(others, m.Name)
		}
	}
	warning := "warning: erasing refunds nothing, so these meters still count the events: " + strings.Join(names, ", ")
	for _, to := range slices.Sorted(maps.Keys(refunding)) {
		command := []string{"oncelog", "refund"}
		if to != oncelog.DefaultRefundTopic {
			command = append(command, "--to", to)
		}
		warning += fmt.Sprintf(`; to cancel the events in %s, run "%s" first`, strings.Join(refunding[to], ", "), shellwords.Join(command))
	}
	switch list := strings.Join(others, ", "); {
	case len(others) == 0:
	case len(refunding) > 0: // The refunded meters might count the opposite amounts too.
		warning += "; to cancel them in " + list + " too, add a topic for refunds there before you refund"
	default:
		warning += "; to cancel the events in " + list + ", publish the opposite amounts first, while you can still read them"
	}
	c.Say("%s", warning)
}

// refundTopicOf returns a meter's topic for refunds, or "". Only its name shows what a topic is for.
func refundTopicOf(m *oncelog.Meter) string {
	for _, topic := range slices.Concat([]string{oncelog.DefaultRefundTopic}, m.Topics) {
		isForRefunds := oncelog.IsRefundTopic(topic) && !strings.HasSuffix(topic, "*")
		isCounted := m.Topics.Match(topic) && !slices.Contains(query.Canonical(m.Where), "topic!="+topic)
		// A meter with no other topic has no charges.
		if isForRefunds && isCounted && !slices.Equal(m.Topics, []string{topic}) {
			return topic
		}
	}
	return ""
}

// sayWhatStays explains how to remove the texts that a meter keeps of erased events.
func sayWhatStays(c *console.Console, m *oncelog.Meter) {
	if len(m.By) == 0 {
		return
	}
	forget := shellwords.Join([]string{"oncelog", "meter", "forget", m.Name, "--where", m.By[0] + "=VALUE"})
	lost := "all its totals"
	if m.IsBalance() {
		lost = "all usage and paid credit"
	}
	c.Say("the meter %s keeps its totals, with the texts of %s; to remove a whole group, including %s, run:\n  %s",
		m.Name, strings.Join(m.By, ", "), lost, forget)
}

func (o *eraseOptions) previewRows(
	ctx context.Context, c *console.Console, log *client.Client, m *oncelog.MeterStatus,
) error {
	c.Print("\nthe meter %s:", m.Name)
	rows, err := meter.ShowRowsToForget(ctx, c, log, m, o.Query.Where, o.DryRun)
	if err == nil && rows == 0 {
		c.Print("no rows")
	}
	o.rows = append(o.rows, meterRows{m.Name, uint64(rows)})
	// With --yes, there is no question to show the amounts in.
	if err != nil || rows == 0 || !m.IsBalance() || o.Yes && !o.DryRun {
		return err
	}
	return o.activity.addBalance(ctx, log, m.Name, o.Query.Where)
}

// forgetRows forgets the rows that previewMeters has found, and returns the nodes that are pending. It must
// follow the erasure of the events, or a meter that is created in between would count them.
func (o *eraseOptions) forgetRows(ctx context.Context, log *client.Client) (pending []string, err error) {
	for i, m := range o.rows {
		done, err := log.Forget(ctx, oncelog.Forgetting{Meter: m.Meter, Where: o.Query.Where, Reason: o.erasure.Reason})
		if err != nil {
			return nil, fmt.Errorf("the events are erased, but the meter %s may still have its rows; repeat the command: %w",
				m.Meter, err)
		}
		o.rows[i].Rows = done.Rows
		pending = done.Pending
	}
	return pending, nil
}

// rowsText describes the rows to forget, as in "3 rows in 2 meters".
func (o *eraseOptions) rowsText() string {
	var rows uint64
	for _, m := range o.rows {
		rows += m.Rows
	}
	return english.Count(rows, "row") + " in " + english.Count(len(o.rows), "meter")
}

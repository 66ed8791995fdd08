package definitions

import (
	"cmp"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/raftfsm/query"
)

func (p *Plan) planConsumer(c listed[oncelog.ConsumerSettings]) {
	existing := find(p.state.consumers, func(has oncelog.Consumer) bool { return has.Name == c.name })
	if existing == nil {
		p.planNewConsumer(c)
		return
	}
	remedy := fmt.Sprintf("add a second consumer with a new name and after = %d, which is this one's position", existing.Done)
	has := existing.ConsumerSettings
	changed := differences(consumerKeys, completed(has, has), completed(c.want, has))
	// A node keeps what a request leaves out, so only the differences are sent.
	var put oncelog.ConsumerSettings
	var reselects string
	for _, d := range changed {
		switch d.key {
		case "key", "lanes":
			p.refuse(c.table, d.key, "%s can't change from %s to %s; %s", d.key, d.from, d.to, remedy)
			return
		case "source":
			if c.want.Source == "" {
				p.refuse(c.table, "", "a source can't be removed; write source = %s, or %s", quote(has.Source), remedy)
				return
			}
			put.Source = c.want.Source
			reselects = d.key
		case "topic":
			put.Topics = topicsOf(c.want)
			reselects = d.key
		case "where":
			put.Where = append([]string{}, c.want.Where...) // nil would keep the conditions
			reselects = d.key
		case "lease":
			put.Lease = c.want.Lease
		case "delay":
			put.Delay = c.want.Delay
		case "attempts":
			put.MaxAttempts = c.want.MaxAttempts
		}
	}
	if len(changed) == 0 {
		return
	}
	p.Problems = append(p.Problems, c.blame(query.CheckStrictly(put.Where))...)
	step := Step{Action: Change, Detail: describe(changed), sets: put}
	switch {
	case reselects != "": // Even a wider selection skips its events before the consumer's position.
		step.Loss = true
		step.Detail += ", can skip events"
		if !p.state.may(access.Consume) {
			p.needAdmin(c.table, reselects)
		}
	case put.Delay != 0 && put.Delay < has.Delay:
		step.Loss = true
		step.Detail += ", delivers waiting events earlier"
	case preview.IsTighter(has.MaxAttempts, put.MaxAttempts):
		step.Loss = true
		step.Detail += ", can turn failing events into dead letters"
	}
	p.add(c.table, step)
}

func (p *Plan) planNewConsumer(c listed[oncelog.ConsumerSettings]) {
	p.Problems = append(p.Problems, c.blame(query.CheckStrictly(c.want.Where))...)
	step := Step{Action: Create, sets: c.want}
	switch {
	case c.want.After == oncelog.Newest:
		step.Detail = "only gets new events"
	case c.want.After > 0:
		p.needPosition(c.table, c.want.After, "write after = 0 for all events")
	case p.state.stats.Retained > 0:
		step.Detail = "starts with the oldest event"
	}
	p.add(c.table, step)
}

// listOmittedSettings lists what someone has changed from its default in the file's consumers, unless the file has it.
func (p *Plan) listOmittedSettings() {
	for _, c := range p.file.consumers {
		has := find(p.state.consumers, func(has oncelog.Consumer) bool { return has.Name == c.name })
		if has == nil {
			continue
		}
		defaults := oncelog.ConsumerSettings{Lease: oncelog.DefaultLease, MaxAttempts: oncelog.NoLimit}
		set := oncelog.ConsumerSettings{Lease: cmp.Or(has.Lease, defaults.Lease), MaxAttempts: cmp.Or(has.MaxAttempts, defaults.MaxAttempts)}
		set.Delay = has.Delay
		for _, d := range differences(consumerKeys, defaults, set) {
			if c.values[d.key] == nil {
				p.add(c.table, Step{Action: Leave, Detail: d.key + " " + d.to + " isn't in the file"})
			}
		}
	}
}

// completed returns the settings that a consumer should have, in one spelling. The selection counts as a whole, and the
// other settings stay if they're omitted.
func completed(want, has oncelog.ConsumerSettings) oncelog.ConsumerSettings {
	return oncelog.ConsumerSettings{
		Topics: asSet(topicsOf(want)), Source: want.Source, Where: asSet(query.Canonical(want.Where)),
		Key: cmp.Or(want.Key, has.Key), Lanes: cmp.Or(want.Lanes, has.Lanes),
		Lease: cmp.Or(want.Lease, has.Lease), MaxAttempts: cmp.Or(want.MaxAttempts, has.MaxAttempts),
		Delay: cmp.Or(want.Delay, has.Delay),
	}
}

func topicsOf(s oncelog.ConsumerSettings) oncelog.TopicPatterns {
	if len(s.Topics) == 0 {
		return oncelog.TopicPatterns{"*"}
	}
	return s.Topics
}

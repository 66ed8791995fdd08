package definitions

import (
	"fmt"
	"slices"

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
	var reselects string
	for _, d := range changed {
		switch {
		case d.role == fixed:
			p.refuse(c.table, d.key, "%s can't change from %s to %s; %s", d.key, d.from, d.to, remedy)
			return
		case d.key == "source" && c.want.Source == "":
			p.refuse(c.table, "", "a source can't be removed; write source = %s, or %s", quote(has.Source), remedy)
			return
		case d.role == selects:
			reselects = d.key
		}
	}
	if len(changed) == 0 {
		return
	}
	put := putOf(c.want, changed)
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

// putOf returns only the changed settings, because a node keeps what a request leaves out.
func putOf(want oncelog.ConsumerSettings, changed []difference) (put oncelog.ConsumerSettings) {
	want.Topics = topicsOf(want)
	want.Where = append([]string{}, want.Where...) // nil would keep the conditions
	copyKeys(consumerKeys, &want, &put, func(k key) bool {
		return slices.ContainsFunc(changed, func(d difference) bool { return d.key == k.name })
	})
	return put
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
		for _, d := range differences(consumerKeys, consumerDefaults, completed(has.ConsumerSettings, consumerDefaults)) {
			if d.role == adjusts && c.values[d.key] == nil {
				p.add(c.table, Step{Action: Leave, Detail: d.key + " " + d.to + " isn't in the file"})
			}
		}
	}
}

// completed returns the settings that a consumer should have, in one spelling. The selection counts as a whole, and the
// other settings stay if they're omitted.
func completed(want, has oncelog.ConsumerSettings) oncelog.ConsumerSettings {
	want.Topics = asSet(topicsOf(want))
	want.Where = asSet(query.Canonical(want.Where))
	want.After = 0 // an existing consumer ignores it
	copyKeys(consumerKeys, &has, &want, func(k key) bool { return k.role != selects && k.isZero() })
	return want
}

func topicsOf(s oncelog.ConsumerSettings) oncelog.TopicPatterns {
	if len(s.Topics) == 0 {
		return oncelog.TopicPatterns{"*"}
	}
	return s.Topics
}

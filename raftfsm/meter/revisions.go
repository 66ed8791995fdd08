package meter

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// revision is what a meter reads in a range of the log. Its exported fields are those of [oncelog.MeterRevision].
type revision struct {
	Topics  oncelog.TopicPatterns `json:"topics"`
	Where   []string              `json:"where,omitempty"`
	Aliases []string              `json:"aliases,omitempty"`
	After   uint64                `json:"after"`

	plan *eval.MeterPlan
}

// changes is what has become of a meter's definition, as JSON in the store.
type changes struct {
	// Revisions lacks the original, which is in the definition.
	Revisions []revision `json:"revisions,omitempty"`
	Protected bool       `json:"protected,omitempty"`
}

// readsLike reports whether a revision has the topics, conditions and aliases of a definition. Only the order of the
// aliases matters.
func (r *revision) readsLike(m *oncelog.Meter) bool {
	return haveSameTexts(r.Topics, m.Topics) && haveSameTexts(r.Where, m.Where) && slices.Equal(r.Aliases, m.Aliases)
}

// allRevisions is like revisions, but also has the original of a meter that was never changed.
func (m *Meter) allRevisions() []revision {
	if m.revisions != nil {
		return m.revisions
	}
	return []revision{{Topics: m.Topics, Where: m.Where, Aliases: m.Aliases, plan: m.Plan}}
}

// hasReadLike reports whether any revision matches a definition, whose aliases only count if it has some.
func (m *Meter) hasReadLike(other *oncelog.Meter) bool {
	return slices.ContainsFunc(m.allRevisions(), func(r revision) bool {
		if len(other.Aliases) == 0 {
			r.Aliases = nil
		}
		return r.readsLike(other)
	})
}

// IsRevised reports whether the meter's topics, conditions or aliases have ever changed.
func (m *Meter) IsRevised() bool { return m.revisions != nil }

// Changed returns a copy of the meter with a change that applies after a position, or m itself if nothing would change.
// The error is an [*oncelog.ValidationError]. Every node calls this for an entry, so its rules must never change.
func (m *Meter) Changed(c oncelog.MeterChange, after uint64) (*Meter, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	wanted := m.Meter
	if c.Topics != nil {
		wanted.Topics = c.Topics
	}
	if c.Where != nil {
		wanted.Where = c.Where
	}
	if c.Aliases != nil {
		wanted.Aliases = c.Aliases
	}
	changed := *m
	if c.Protected != nil {
		changed.Protected = *c.Protected
	}
	all := m.allRevisions()
	if !all[len(all)-1].readsLike(&wanted) {
		if err := m.checkRevision(wanted.Topics); err != nil {
			return nil, err
		}
		// An empty list becomes nil, as it does after a restart.
		r := revision{
			Topics: slices.Clone(wanted.Topics), Where: append([]string(nil), wanted.Where...),
			Aliases: append([]string(nil), wanted.Aliases...), After: after,
		}
		if err := changed.revise(r); err != nil {
			return nil, err
		}
	} else if changed.Protected == m.Protected {
		return m, nil
	}
	changed.EncodedChanges = changed.encodeChanges()
	return &changed, nil
}

// checkRevision returns why the meter can't get a further revision with these topics, or nil.
func (m *Meter) checkRevision(topics oncelog.TopicPatterns) error {
	for _, old := range m.Topics {
		// Read rights, histories and erasures go by the topics, so those must cover everything that the rows contain.
		if !slices.Contains(oncelog.TopicPatterns{old}.And(topics), old) {
			return Invalid("topics", "", fmt.Sprintf("must still select %q, because the rows contain its events; "+
				"list it too, and exclude a topic with a condition such as topic!=NAME", old))
		}
	}
	switch {
	case m.IsBalance() && topics.Match(m.Grants):
		return Invalid("topics", "", fmt.Sprintf("must not select %q, or each grant would also be usage; name the topics without it", m.Grants))
	case m.Thresholds != nil && topics.Match(m.Thresholds.Topic):
		return Invalid("topics", "", fmt.Sprintf("must not select %q, or the meter would count its own notices; "+
			"name the topics without it, or give the notices another topic first", m.Thresholds.Topic))
	case len(m.revisions) >= oncelog.MaxMeterRevisions:
		detail := fmt.Sprintf("has %d revisions, which is the most; create a new meter instead", len(m.revisions))
		return &oncelog.ValidationError{Fields: []oncelog.FieldError{{Detail: detail}}, What: "meter"}
	}
	return nil
}

// revise makes a revision the current one. m must be a copy that nobody else has yet.
func (m *Meter) revise(r revision) (err error) {
	earlier := m.allRevisions()
	m.Topics, m.Where, m.Aliases = r.Topics, r.Where, r.Aliases
	if err := m.Validate(); err != nil {
		return err
	}
	r.plan, err = eval.NewMeterPlan(&m.Meter, m.Location)
	if err != nil {
		return asInvalid(err)
	}
	m.Plan = r.plan
	m.revisions = append(slices.Clip(earlier), r)
	return nil
}

func (m *Meter) encodeChanges() []byte {
	if !m.IsRevised() && !m.Protected {
		return nil
	}
	data, _ := json.Marshal(changes{m.allRevisions()[1:], m.Protected}) // texts and numbers always have an encoding
	return data
}

// WithChanges returns a copy of a meter from [Decode] with the [Meter.EncodedChanges] that it had. It keeps a copy of data.
func (m *Meter) WithChanges(data []byte) (*Meter, error) {
	var c changes
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	changed := *m
	changed.Protected = c.Protected
	changed.EncodedChanges = slices.Clone(data)
	for _, r := range c.Revisions {
		if err := changed.revise(r); err != nil {
			return nil, err
		}
	}
	return &changed, nil
}

// Revisions is like [oncelog.MeterStatus.Revisions], but also has the original of a meter that was never changed.
func (s *State) Revisions() (all []oncelog.MeterRevision) {
	for _, r := range s.allRevisions() {
		all = append(all, oncelog.MeterRevision{
			Topics: slices.Clone(r.Topics), Where: slices.Clone(r.Where), Aliases: slices.Clone(r.Aliases), After: r.After,
		})
	}
	all[0].After = s.CountsAfter()
	return all
}

// revisionAt returns the index of the revision that applies to a position.
func revisionAt(all []revision, id uint64) int {
	i := len(all) - 1
	for i > 0 && id <= all[i].After {
		i--
	}
	return i
}

// PlanFor returns the plan that reads the event at a position, or nil if its revision lacks the event's topic.
func (m *Meter) PlanFor(topic string, id uint64) *eval.MeterPlan {
	all := m.allRevisions()
	if r := &all[revisionAt(all, id)]; r.Topics.Match(topic) {
		return r.plan
	}
	return nil
}

// pastGauge reads stored events as the meter has read them: each with the revision at its position.
type pastGauge struct {
	revisions []revision
	// gauges has an element for each revision, which is nil until it's needed.
	gauges []*eval.Gauge
}

func (m *Meter) newPastGauge() pastGauge {
	all := m.allRevisions()
	return pastGauge{all, make([]*eval.Gauge, len(all))}
}

// read is like [eval.Gauge.Read], and also checks the topic.
func (g *pastGauge) read(e *eval.Event, r *eval.Reading) bool {
	i := revisionAt(g.revisions, e.ID)
	if !g.revisions[i].Topics.Match(string(e.Topic)) {
		return false
	}
	if g.gauges[i] == nil {
		g.gauges[i] = g.revisions[i].plan.NewGauge()
	}
	return g.gauges[i].Read(e, r)
}

package preview

import (
	"errors"

	"github.com/oncelog/oncelog"
)

// Meter plans a new meter or a change, from the result of the node's dry run. from has the topics that the meter has now.
func (c *Cluster) Meter(tried oncelog.MeterPreview, from, to oncelog.TopicPatterns) Plan {
	p := Plan{Loss: tried.Rejects != ""}
	for _, w := range tried.Warnings {
		p.Warnings = append(p.Warnings, Warning{Key: w.Parameter, Warning: w})
	}
	if tried.Differs {
		p.warnOfEach("topic", keyWarnings(c.Rules, from, to))
	}
	return p
}

// EvenIfOutdated passes on the result of a dry run. If no node has dry runs yet, it returns a warning instead of an error.
func EvenIfOutdated(tried oncelog.MeterPreview, err error) (oncelog.MeterPreview, error) {
	if !errors.Is(err, errors.ErrUnsupported) {
		return tried, err
	}
	const detail = "the meter can't be checked in advance or tried on recent events, because the nodes lack dry runs; upgrade them"
	return oncelog.MeterPreview{Differs: true, Warnings: []oncelog.Warning{{Detail: detail}}}, nil
}

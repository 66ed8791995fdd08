package publish

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
)

// withoutNotices leaves out the saved notices of meters that have thresholds in this cluster. Such a meter stores a new
// notice when the cause arrives. The saved one has the same key, but the old log's position and figures.
func (p *publication) withoutNotices(ctx context.Context, b eventfile.Batch) (eventfile.Batch, error) {
	if !slices.ContainsFunc(b.Events, func(e oncelog.Event) bool { return e.Source == oncelog.NoticeSource }) {
		return b, nil
	}
	var rest eventfile.Batch
	for i := range b.Events {
		e := &b.Events[i]
		if meter, isNotice := cli.MeterOfNotice(e); isNotice {
			topic, err := p.noticeTopic(ctx, meter)
			if err != nil {
				return b, err
			}
			if topic == e.Topic {
				p.leftOut++
				continue
			}
		}
		rest.Events = append(rest.Events, *e)
		rest.Lines = append(rest.Lines, b.Lines[i])
	}
	return rest, nil
}

// noticeTopic returns the topic of a meter's notices, or "". Only the first call asks the cluster.
func (p *publication) noticeTopic(ctx context.Context, meter string) (string, error) {
	if p.noticeTopics != nil {
		return p.noticeTopics[meter], nil
	}
	// What was read before an interrupt is still published.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.Timeout)
	defer cancel()
	meters, err := p.log.Meters(ctx, oncelog.Linearizable)
	switch {
	case errors.Is(err, oncelog.ErrForbidden):
		p.say("warning: the token can't read the meters, so saved notices are published too, and may conflict with new ones")
	case err != nil && !errors.Is(err, errors.ErrUnsupported):
		return "", fmt.Errorf("the input has notices, but the meters' thresholds can't be read: %w", err)
	}
	p.noticeTopics = make(map[string]string)
	for i := range meters {
		p.noticeTopics[meters[i].Name] = meters[i].Thresholds.Notices
	}
	return p.noticeTopics[meter], nil
}

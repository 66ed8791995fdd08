package publish

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
	"github.com/oncelog/oncelog/internal/english"
)

// maxAwaited limits the memory for saved notices, and the requests that look for them.
const maxAwaited = 10_000

// savedNotice is a notice in the input.
type savedNotice struct {
	oncelog.Key
	line int
}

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
				p.leaveOut(e, b.Lines[i])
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
	case err != nil:
		return "", fmt.Errorf("the input has notices, but the meters' thresholds can't be read: %w", err)
	}
	p.noticeTopics = make(map[string]string)
	for i := range meters {
		p.noticeTopics[meters[i].Name] = meters[i].Thresholds.Notices
	}
	return p.noticeTopics[meter], nil
}

func (p *publication) leaveOut(e *oncelog.Event, line int) {
	p.leftOut++
	if len(p.awaited) == maxAwaited {
		p.unchecked = fmt.Errorf("only the first %s are checked", english.Number(uint64(maxAwaited)))
		return
	}
	// The event's strings may share their memory with its whole batch.
	key := oncelog.Key{Topic: strings.Clone(e.Topic), EventID: strings.Clone(e.EventID)}
	p.awaited = append(p.awaited, savedNotice{key, line})
}

// findMissingNotices looks for the notices that were left out. A cause that is stored again may cross nothing, for example
// because its allowance has expired since. It must run after the last batch, because a cause can follow its saved notice.
func (p *publication) findMissingNotices(ctx context.Context) {
	for _, n := range p.awaited {
		attempt, cancel := context.WithTimeout(ctx, p.Timeout)
		_, err := p.log.EventByKey(attempt, n.Key)
		cancel()
		trimmed, isTrimmed := errors.AsType[*oncelog.TrimmedError](err)
		switch {
		case err == nil, isTrimmed && trimmed.KeyHorizon.IsZero(): // it came back, even if retention has removed it since
		case errors.Is(err, oncelog.ErrNotFound), isTrimmed:
			p.missing = append(p.missing, n)
		default:
			p.unchecked = err
			return
		}
	}
}

// sayLeftOut counts the saved notices that weren't published, and names the missing ones.
func (p *publication) sayLeftOut() {
	if p.leftOut == 0 {
		return
	}
	p.say("left out %s, because this cluster's meters store their own", english.Count(p.leftOut, "saved notice"))
	if p.unchecked != nil {
		p.say("warning: some of them may not have come back, but they couldn't all be looked up: %v", p.unchecked)
	}
	if len(p.missing) == 0 {
		return
	}
	p.say("warning: %s didn't come back, for example because an allowance has expired since. "+
		"Unless your receiver already got them, tell these customers yourself:", english.Count(len(p.missing), "saved notice"))
	for _, n := range p.missing {
		p.say("  line %d: %s", n.line, n.EventID)
	}
}

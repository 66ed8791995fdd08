package nemesis

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// readBack reads all keys that were ever published from each node at the end, and adds the
// responses to the history. It also looks up each key separately.
func (tr *traffic) readBack(ctx context.Context, nodes []*cluster.Node) error {
	keys := make(map[oncelog.Key]bool)
	for _, o := range tr.All() {
		// Secrets are erased, and retention removes other events.
		if o.Request == history.AskPublish && o.Key.Topic != rig.SecretTopic && !hasRetention(o.Key.Topic) {
			keys[o.Key] = true
		}
	}
	var held map[oncelog.Key]history.Operation
	for _, n := range nodes {
		var err error
		if held, err = tr.readNode(ctx, n, keys); err != nil {
			return err
		}
	}
	return tr.lookUp(ctx, nodes, keys, held)
}

func hasRetention(topic string) bool {
	return topic == linesRule.Topic || topic == agingRule.Topic || topic == delayedJobs.rule.Topic || topic == postponedJobs.rule.Topic
}

// readNode reads all events of a node, and returns them by key.
func (tr *traffic) readNode(ctx context.Context, n *cluster.Node, keys map[oncelog.Key]bool) (map[oncelog.Key]history.Operation, error) {
	request := history.Operation{Client: testsOwn, Node: n.Name(), Request: history.AskRead, Call: tr.Now()}
	held := make(map[oncelog.Key]history.Operation)
	var stamped time.Time
	for r, err := range n.Client().Events(ctx, oncelog.Query{}, oncelog.Linearizable) {
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: read back: %w", n, err)
		case hasRetention(r.Topic):
			continue
		case !keys[r.Key()]:
			return nil, fmt.Errorf("exactly-once storage %w: %s holds event %d, %v, which nobody has published", cluster.ErrBroken, n, r.ID, r.Key())
		case r.ProcessedAt.Before(stamped):
			return nil, fmt.Errorf("agreement %w: %s: event %d was processed at %s, before the one before it", cluster.ErrBroken, n, r.ID, r.ProcessedAt)
		}
		stamped = r.ProcessedAt
		o := request
		o.Outcome, o.ID, o.Payload = history.Found, r.ID, payloadOf(r.Payload)
		held[r.Key()] = o
	}
	back := tr.Now()
	for key := range keys {
		o, ok := held[key]
		if !ok {
			o = request
			o.Outcome = history.Absent
		}
		o.Key, o.Back = key, back
		tr.Add(o)
	}
	return held, nil
}

// lookUp requests each key from one of the nodes, and compares the response with what readNode
// returned.
func (tr *traffic) lookUp(ctx context.Context, nodes []*cluster.Node, keys map[oncelog.Key]bool, held map[oncelog.Key]history.Operation) error {
	const askers = 16
	asking := make(chan oncelog.Key)
	failed := make([]error, askers)
	var running sync.WaitGroup
	for i := range askers {
		running.Go(func() {
			n := nodes[i%len(nodes)]
			for key := range asking {
				if failed[i] == nil {
					failed[i] = lookUpAt(ctx, n, key, held[key].ID)
				}
			}
		})
	}
	for key := range keys {
		asking <- key
	}
	close(asking)
	running.Wait()
	return errors.Join(failed...)
}

// lookUpAt requires that a node has a key under the given id, or doesn't have it if the id is 0.
func lookUpAt(ctx context.Context, n *cluster.Node, key oncelog.Key, want uint64) error {
	var ids []uint64
	for r, err := range n.Client().Events(ctx, oncelog.Query{Topics: []string{key.Topic}, EventID: key.EventID}, oncelog.Linearizable) {
		if err != nil {
			return fmt.Errorf("%s: look up %v: %w", n, key, err)
		}
		ids = append(ids, r.ID)
	}
	if want == 0 && len(ids) == 0 || len(ids) == 1 && ids[0] == want {
		return nil
	}
	return fmt.Errorf("exactly-once storage %w: %s knows %v under the ids %d, and it is %d in the log (0: not there)", cluster.ErrBroken, n, key, ids, want)
}

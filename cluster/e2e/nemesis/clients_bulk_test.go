package nemesis

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// loaders is the number of clients that send their bulk at the same time.
const loaders = 6

// loadInBursts has several clients send large batches together, until ctx ends. So bulk waits on the leader, and the
// checks of the other clients overtake it. first is the number of the first client.
func (tr *traffic) loadInBursts(ctx context.Context, first int) {
	all := make([]*asker, tr.size.loaders)
	for i := range all {
		all[i] = tr.asker(first + i)
	}
	for sleep.For(ctx, rig.Between(all[0].random, time.Second, 8*time.Second)) {
		var burst sync.WaitGroup
		for _, a := range all {
			burst.Go(func() {
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.patiences[a.random.IntN(len(a.patiences))])
				defer cancel()
				a.publishBulk(ctx, a.node())
			})
		}
		burst.Wait()
	}
}

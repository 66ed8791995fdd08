package metering

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// idlePause is how often a node looks for work, such as a meter that isn't ready, or a hold that is due.
const idlePause = 200 * time.Millisecond

// repeat does one of the leader's jobs in steps, until ctx ends. Each step returns the pause before the next one.
// Every node runs this loop, so a step must check whether its node leads.
func repeat(ctx context.Context, step func() (pause time.Duration)) {
	pause := idlePause
	for sleep.For(ctx, pause) {
		pause = step()
	}
}

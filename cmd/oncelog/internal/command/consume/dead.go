package consume

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/httpapi/client"
)

// checkDead returns an error if --dead is combined with flags that it doesn't allow.
func (o *consumeOptions) checkDead(flags *pflag.FlagSet, name string, command []string) error {
	if !o.dead {
		return nil
	}
	if o.to == "" && len(command) == 0 {
		return cli.Usagef("--dead needs a command or --to; to look at the dead letters, run \"oncelog consumers dead %s\"",
			name)
	}
	return rejectChanges(flags, "dead", "yes")
}

// rejectChanges returns an error if a flag changes the consumer, or is among others. mode is the flag that forbids it.
func rejectChanges(flags *pflag.FlagSet, mode string, others ...string) error {
	for _, flag := range slices.Concat(definitions.ConsumerFlags(), []string{"no-where", "change-topics"}, others) {
		if flags.Changed(flag) {
			return cli.Usagef("--%s: leave it out, because --%s doesn't change the consumer", flag, mode)
		}
	}
	return nil
}

// existing returns a consumer without changing it.
func (o *consumeOptions) existing(ctx context.Context, log *client.Client, name string) (*client.Consumer, error) {
	if _, err := log.ConsumerState(ctx, name); err != nil {
		return nil, err
	}
	// Without any settings, nothing changes.
	return log.Consumer(ctx, name, oncelog.ConsumerSettings{})
}

// runDead processes each dead letter once, and returns an error if some are left.
func (w *worker) runDead(
	ctx context.Context, log *client.Client, consumer *client.Consumer,
	work func(context.Context, client.Delivery) error,
) error {
	if consumer.Dead == 0 {
		w.Say("%s has no dead letters", consumer.Name)
		return nil
	}
	var done atomic.Int64
	count := func(ctx context.Context, e client.Delivery) error {
		if err := work(ctx, e); err != nil {
			return err
		}
		done.Add(1)
		return nil
	}
	if err := consumer.RunDead(ctx, count, w.runOptions()...); err != nil {
		return err
	}
	// ctx may have ended, because someone has pressed Ctrl-C.
	state, err := log.ConsumerState(context.WithoutCancel(ctx), consumer.Name)
	if err != nil {
		return err
	}
	all := int(done.Load()) + state.Dead
	text := fmt.Sprintf("dead letters done: %s of %s", console.Number(done.Load()), console.Number(all))
	if state.Dead > 0 {
		return fmt.Errorf("%s; to see the others, run: oncelog consumers dead %s", text, consumer.Name)
	}
	w.Say("%s", text)
	return nil
}

package client

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

type warningKey struct{}

// OnWarning returns a context that makes [Client.Events] and [Client.Follow] call warn once for each
// warning about their query. They call it before they yield the first event, in the goroutine that
// iterates. [Client.Consumer], [Client.AwaitConsumer] and [Client.ConsumerState] do the same for a
// consumer's settings, and [Client.CreateMeter] for a meter's. [View.Read] does it whenever its view starts from the
// beginning. The warnings of [Client.Aggregate] are in its result.
func OnWarning(ctx context.Context, warn func(oncelog.Warning)) context.Context {
	return context.WithValue(ctx, warningKey{}, warn)
}

// reportWarnings passes on the warnings of a query's first response.
func (r *eventReader) reportWarnings(ctx context.Context, h http.Header) {
	if !r.responded {
		reportWarnings(ctx, h)
	}
	r.responded = true
}

func reportWarnings(ctx context.Context, h http.Header) {
	if warn, ok := ctx.Value(warningKey{}).(func(oncelog.Warning)); ok {
		for _, w := range wire.WarningsOf(h) {
			warn(w)
		}
	}
}

// loggingWarnings returns a context that logs the warnings about a consumer or a meter, unless the caller takes them.
func (c *Client) loggingWarnings(ctx context.Context) context.Context {
	if ctx.Value(warningKey{}) != nil {
		return ctx
	}
	return OnWarning(ctx, func(w oncelog.Warning) {
		logger := cmp.Or(c.logger, slog.Default())
		if w.Code == oncelog.WarnMissingKey {
			logger.WarnContext(ctx, "a consumer's events lack its key", "detail", w.Detail)
		}
		if w.Parameter == "keep" {
			logger.WarnContext(ctx, "a meter has another keep", "detail", w.Detail)
		}
	})
}

// logViewWarnings logs the warnings about a view's query, unless the caller takes them.
func (c *Client) logViewWarnings(ctx context.Context, h http.Header) {
	if ctx.Value(warningKey{}) != nil {
		return
	}
	for _, w := range wire.WarningsOf(h) {
		cmp.Or(c.logger, slog.Default()).WarnContext(ctx, "a view's query may have a mistake", "detail", w.String())
	}
}

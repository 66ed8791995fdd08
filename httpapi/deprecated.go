package httpapi

import "context"

// IsWebhook reports whether a call of [Publisher.Publish] with this context stores a webhook from an
// inbox.
//
// Deprecated: Implement [WebhookPublisher].
func IsWebhook(ctx context.Context) bool { return ctx.Value(webhookKey{}) != nil }

// webhookKey marks the context of a request to an inbox.
type webhookKey struct{}

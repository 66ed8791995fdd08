package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Stats returns the log's statistics.
func (c *Client) Stats(ctx context.Context, consistency oncelog.Consistency) (oncelog.Stats, error) {
	r := request{method: http.MethodGet, path: "/stats?consistency=" + consistency.String()}
	return ask(ctx, c, r, wire.Decode[oncelog.Stats])
}

// Topics returns the topics, sorted by name.
func (c *Client) Topics(ctx context.Context) ([]oncelog.TopicStats, error) {
	return ask(ctx, c, request{method: http.MethodGet, path: "/topics"}, wire.Decode[[]oncelog.TopicStats])
}

// Cluster returns the state of the cluster as one node sees it.
func (c *Client) Cluster(ctx context.Context) (oncelog.Cluster, error) {
	return ask(ctx, c, request{method: http.MethodGet, path: "/cluster"}, wire.Decode[oncelog.Cluster])
}

// Audit returns the latest changes that were made through the API of any node, and who made them.
func (c *Client) Audit(ctx context.Context) (oncelog.Audit, error) {
	return ask(ctx, c, request{method: http.MethodGet, path: "/audit"}, wire.Decode[oncelog.Audit])
}

// TransferLeadership makes another node the leader, and returns its name. If to is "", the cluster
// chooses the node.
func (c *Client) TransferLeadership(ctx context.Context, to string) (leader string, err error) {
	r := request{method: http.MethodPost, path: "/cluster/transfer-leadership", document: wire.Transfer{To: to}}
	transferred, err := ask(ctx, c, r, wire.Decode[wire.Transferred])
	return transferred.Leader, err
}

// Leave permanently removes the node with the given name or id from the cluster. To remove a dead
// node, set force. If the error is an [oncelog.ErrRefused], its text explains what must happen
// first.
func (c *Client) Leave(ctx context.Context, node string, force bool) (oncelog.Departure, error) {
	r := request{method: http.MethodPost, path: "/cluster/leave", document: wire.Leave{Node: node, Force: force}}
	return ask(ctx, c, r, wire.Decode[oncelog.Departure])
}

// Unfence lets a log that has yielded to a related log continue after all. If the other log is
// accepting events, the error is an [oncelog.ErrRefused], unless force is set.
func (c *Client) Unfence(ctx context.Context, force bool) (oncelog.Unfenced, error) {
	r := request{method: http.MethodPost, path: "/cluster/unfence", document: wire.Unfence{Force: force}}
	return ask(ctx, c, r, wire.Decode[oncelog.Unfenced])
}

// Dismiss confirms that a person has repeated the [oncelog.Cluster.LostChanges] with these ids. It
// returns the changes that remain.
func (c *Client) Dismiss(ctx context.Context, ids []string) ([]oncelog.LostChange, error) {
	r := request{method: http.MethodPost, path: "/cluster/dismiss", document: wire.Dismiss{Changes: ids}}
	dismissed, err := ask(ctx, c, r, wire.Decode[wire.Dismissed])
	return dismissed.Left, err
}

// Ready returns nil if at least one node is ready to serve requests. It doesn't wait for a node to
// get ready.
func (c *Client) Ready(ctx context.Context) error {
	ctx, cancel := c.limit(ctx, request{}, time.Now())
	defer cancel()
	var failures []error
	for _, t := range c.rotation.all() {
		err := c.attempt(ctx, request{method: http.MethodGet, path: "/readyz", node: t}, ignore)
		if err == nil {
			return nil
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// CreateToken creates a token, and returns its text, which no node can show again. After an
// [oncelog.ErrOutcomeUnknown], look for the token in [Client.Tokens], and revoke it.
func (c *Client) CreateToken(ctx context.Context, s access.Settings) (wire.NewToken, error) {
	return ask(ctx, c, request{method: http.MethodPost, path: "/tokens", document: &s}, wire.Decode[wire.NewToken])
}

// Tokens returns all tokens, without their text, starting with the oldest.
func (c *Client) Tokens(ctx context.Context) ([]access.Token, error) {
	return ask(ctx, c, request{method: http.MethodGet, path: "/tokens"}, wire.Decode[[]access.Token])
}

// RevokeToken revokes the token with the given id, and ends its streams. It returns the names of
// the nodes that didn't respond, and still accept the token.
func (c *Client) RevokeToken(ctx context.Context, id string) (pending []string, err error) {
	r := request{method: http.MethodDelete, path: "/tokens/" + url.PathEscape(id)}
	revoked, err := ask(ctx, c, r, wire.Decode[wire.RevokedToken])
	return revoked.Pending, err
}

// Retention returns all retention rules, sorted by topic.
func (c *Client) Retention(ctx context.Context) ([]oncelog.RetentionRule, error) {
	return ask(ctx, c, request{method: http.MethodGet, path: "/retention"}, wire.Decode[[]oncelog.RetentionRule])
}

// RetentionCutoff returns the position of the first event that a rule with this [oncelog.RetentionRule.MaxAge] would
// keep now.
func (c *Client) RetentionCutoff(ctx context.Context, age time.Duration) (uint64, error) {
	path := fmt.Sprintf("/retention/cutoff?max_age_seconds=%d", age/time.Second)
	cutoff, err := ask(ctx, c, request{method: http.MethodGet, path: path}, wire.Decode[wire.Cutoff])
	return cutoff.FirstID, err
}

// KeepKeys returns after how long a topic's keys can expire, or 0 if they are permanent. It only needs the right to
// publish to the topic.
func (c *Client) KeepKeys(ctx context.Context, topic string) (time.Duration, error) {
	path := "/retention/keys?topic=" + url.QueryEscape(topic)
	keys, err := ask(ctx, c, request{method: http.MethodGet, path: path}, wire.Decode[wire.KeepKeys])
	return keys.KeepKeys, err
}

// FutureDates returns the greatest timestamp of each topic that matches a name or a prefix, has never had
// [oncelog.RetentionRule.KeepKeys], and has had an event dated more than a day ahead. Such a rule wouldn't let the topic's
// existing keys expire before that time.
func (c *Client) FutureDates(ctx context.Context, topic string) (map[string]time.Time, error) {
	path := "/retention/future?topic=" + url.QueryEscape(topic)
	dates, err := ask(ctx, c, request{method: http.MethodGet, path: path}, wire.Decode[wire.FutureDates])
	return dates.Topics, err
}

// SetRetention sets or replaces the retention rule of a topic or a prefix. Without a topic, it sets
// the default rule, for all other topics. Within seconds, the nodes permanently remove the events
// that exceed the rule.
func (c *Client) SetRetention(ctx context.Context, rule oncelog.RetentionRule) error {
	rule.Resting = false
	return c.do(ctx, request{method: http.MethodPut, path: "/retention", document: &rule}, ignore)
}

// RemoveRetention removes the retention rule of a topic, or with "" the default rule. Removed
// events don't come back. If there is no such rule, the error is an [oncelog.ErrNotFound].
func (c *Client) RemoveRetention(ctx context.Context, topic string) error {
	path := "/retention"
	if topic != "" {
		path += "?topic=" + url.QueryEscape(topic)
	}
	return c.do(ctx, request{method: http.MethodDelete, path: path}, ignore)
}

// ReportBackup tells the nodes whether a nightly backup was saved and verified, for their metrics.
// Nodes don't replicate reports, so ReportBackup sends one request to each target. It returns nil if
// at least one node has recorded the report.
func (c *Client) ReportBackup(ctx context.Context, saved bool) error {
	return c.report(ctx, "/backup/reports", wire.ReportOf(saved))
}

// ReportExport is [Client.ReportBackup] for a run of the export with the given name. It only needs the
// right to read.
func (c *Client) ReportExport(ctx context.Context, name string, saved bool) error {
	return c.report(ctx, "/export/reports", wire.ExportReport{Name: name, Report: wire.ReportOf(saved)})
}

// report sends a report to each target, and returns nil if at least one has recorded it.
func (c *Client) report(ctx context.Context, path string, report any) error {
	body, err := wire.Encode(report)
	if err != nil {
		return err
	}
	r := request{method: http.MethodPost, path: path, body: body}
	ctx, cancel := c.limit(ctx, r, time.Now())
	defer cancel()
	targets := c.rotation.all()
	failures := make([]error, len(targets))
	var reporting sync.WaitGroup
	for i, t := range targets {
		r := r
		r.node = t
		reporting.Go(func() { failures[i] = c.attempt(ctx, r, ignore) })
	}
	reporting.Wait()
	if slices.Contains(failures, nil) {
		return nil
	}
	return errors.Join(failures...)
}

package consume

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/version"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// webhook sends events to a URL, following https://www.standardwebhooks.com.
type webhook struct {
	url, format string
	signer      *cli.Reloader[*inbox.Signer]
	http        *http.Client
	// consumer is the name of the consumer, and origin is its [oncelog.Consumer.Origin].
	consumer, origin string
}

// newWebhook returns the webhook that the flags describe.
func newWebhook(o *consumeOptions) (*webhook, error) {
	u, err := url.Parse(o.to)
	// An empty port usually comes from a variable that isn't set.
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || strings.HasSuffix(u.Host, ":") {
		return nil, cli.Usagef("--to: must be a URL such as https://hooks.example.com/orders")
	}
	h := &webhook{url: o.to, format: o.format}
	load := func() (*inbox.Signer, error) { return new(inbox.Signer), nil }
	if o.secretFile != "" {
		load = func() (*inbox.Signer, error) { return inbox.NewSigner(o.secretFile) }
	}
	if h.signer, err = cli.NewReloader(load, o.secretFile); err != nil {
		return nil, cli.Usagef("--secret-file: %w", err)
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = o.concurrency
	h.http = &http.Client{
		Transport: transport, Timeout: o.Timeout,
		// A signature is meant for one receiver only.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return h, nil
}

// send sends an event. Every attempt has the same id.
func (h *webhook) send(ctx context.Context, e client.Delivery) error {
	body, contentType, err := h.body(&e.Record)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var connected atomic.Bool // refers to the last connection, if net/http repeats the request
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { connected.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, h.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", contentType)
	r.Header.Set("User-Agent", "oncelog/"+version.Current().Version)
	if e.Redelivered {
		r.Header.Set("Oncelog-Redelivered", "true")
	}
	// This sends no header. It tells net/http that it may repeat the request if the receiver has
	// closed an idle connection in the meantime.
	r.Header["Idempotency-Key"] = nil
	h.signer.Current().Sign(r.Header, h.id(&e.Record), time.Now(), body)
	res, err := h.http.Do(r)
	if err != nil {
		return h.noResponse(err, connected.Load())
	}
	defer func() { _ = res.Body.Close() }()
	// A connection can be reused once its response has been read. The status alone decides about
	// the event, so a receiver that takes longer only loses its connection.
	const most, patience = 64 << 10, 50 * time.Millisecond
	defer time.AfterFunc(patience, cancel).Stop()
	_, _ = io.CopyN(io.Discard, res.Body, most)
	return h.verdict(res)
}

// noResponse returns what a request without a response means for the event.
func (h *webhook) noResponse(err error, connected bool) error {
	timedOut := os.IsTimeout(err)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // without the URL, which may contain a secret
	}
	switch {
	case !connected && timedOut:
		return oncelog.NotTried(errors.New("the connection to the receiver timed out"), unreachablePause)
	case !connected: // refused, an unknown host, a bad certificate: no event can reach the receiver
		return oncelog.NotTried(err, unreachablePause)
	case timedOut:
		return fmt.Errorf("no answer for %s", h.http.Timeout)
	}
	return err
}

// id returns the webhook-id of an event. Receivers ignore an id that they have seen before, so it
// must differ between clusters, and stay the same when the log is restored from a backup.
func (h *webhook) id(r *oncelog.Record) string {
	origin, _ := uuid.Parse(h.origin) // a node always sends a UUID
	// The length keeps the topic "a" with the event_id "bc" apart from "ab" with "c".
	return uuid.NewSHA1(origin, fmt.Appendf(nil, "%d %s%s", len(r.Topic), r.Topic, r.EventID)).String()
}

// unreachablePause is the pause after the worker couldn't connect to the receiver.
const unreachablePause = 5 * time.Second

// busyPause is the pause after a 429 without a Retry-After header.
const busyPause = 10 * time.Second

// verdict returns what a response means for the event.
func (h *webhook) verdict(res *http.Response) error {
	if res.StatusCode/100 == 2 {
		return nil
	}
	err := fmt.Errorf("the receiver answered %d %s", res.StatusCode, http.StatusText(res.StatusCode))
	pause := client.RetryAfter(res.Header)
	switch {
	case res.StatusCode == http.StatusGone:
		return stopError{fmt.Errorf("%w, which means that it wants no more events; the event was given back. "+
			"If the receiver has moved, name its new URL with --to. "+
			"If nobody needs the events, run \"oncelog consumers remove %s\"", err, h.consumer)}
	case res.StatusCode == http.StatusTooManyRequests:
		return oncelog.NotTried(err, cmp.Or(pause, busyPause))
	// The whole receiver is down. If only this event waited, the consumer would set it aside, and try the next thousand.
	case res.StatusCode == http.StatusServiceUnavailable && pause > time.Minute:
		return oncelog.NotTried(err, pause)
	case pause > 0:
		return oncelog.RetryAfter(err, pause)
	}
	return err
}

// body returns the body of a webhook, and its content type.
func (h *webhook) body(r *oncelog.Record) (body []byte, contentType string, err error) {
	if h.format == cli.FormatCloudEvents {
		return wire.AppendCloudEvent(nil, r), "application/cloudevents+json", nil
	}
	body, err = json.Marshal(struct {
		Type      string         `json:"type"`
		Timestamp time.Time      `json:"timestamp"`
		Data      jsontext.Value `json:"data"`
	}{r.Topic, r.Timestamp, wire.AppendRecord(nil, r)})
	return body, "application/json", err
}

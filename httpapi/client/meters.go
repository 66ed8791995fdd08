package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
)

const metersPath = "/meters"

// meterRequest returns a request for a meter, or for the path below it.
func meterRequest(method, name, below string, parameters url.Values) (request, error) {
	// The rules are those for a consumer's name. Any other name could change the path.
	if invalid, ok := errors.AsType[*oncelog.ValidationError](oncelog.CheckConsumerName(name)); ok {
		return request{}, &oncelog.ValidationError{Fields: invalid.Fields, What: "meter name"}
	}
	return request{method: method, path: withParameters(metersPath+"/"+name+below, parameters)}, nil
}

// askMeter sends a request about a meter, whose path begins after the meter's name, and returns the meter's status.
func (c *Client) askMeter(ctx context.Context, name string, r request) (oncelog.MeterStatus, error) {
	named, err := meterRequest(r.method, name, r.path, nil)
	if err != nil {
		return oncelog.MeterStatus{}, err
	}
	r.path = named.path
	return ask(ctx, c, r, wire.Decode[oncelog.MeterStatus])
}

func consistencyOnly(c oncelog.Consistency) url.Values {
	return wire.MeterParameters(&oncelog.MeterQuery{}, c)
}

// CreateMeter creates a meter, unless the same one exists. The meter counts the stored events in the
// background: [Client.AwaitMeter] waits until it can be used. If the meter exists with another
// [oncelog.Meter.Keep], that stays, and CreateMeter logs a warning, or passes it to [OnWarning].
//
// The error is an [oncelog.ErrInvalid] if the definition is invalid, would count a recent refund without its charge, or if
// there are already [oncelog.MaxMeters]. It's an [oncelog.ErrFixed] if no revision of the meter has this definition, and an
// [oncelog.ErrRefused] if the topic of grants has had events, or belongs to another meter, unless
// [oncelog.Meter.After] is set, and if a balance can't be built.
func (c *Client) CreateMeter(ctx context.Context, m oncelog.Meter) (oncelog.MeterStatus, error) {
	if err := m.Validate(); err != nil {
		return oncelog.MeterStatus{}, err
	}
	r := request{method: http.MethodPut, document: wire.Definition{Meter: m}, reviewed: true}
	return c.askMeter(c.loggingWarnings(ctx), m.Name, r)
}

// ChangeMeter changes how a meter reads new events, or its protection. Its rows, holds, thresholds and statements stay.
//
// The error is an [oncelog.ErrInvalid] if the meter can't be changed like this, and an [oncelog.ErrNotReady] until the
// meter is ready.
func (c *Client) ChangeMeter(ctx context.Context, name string, change oncelog.MeterChange) (oncelog.MeterStatus, error) {
	if err := change.Validate(); err != nil {
		return oncelog.MeterStatus{}, err
	}
	return c.askMeter(ctx, name, request{method: http.MethodPatch, document: change})
}

// PreviewMeter is a dry run of [Client.CreateMeter], with the same errors. It also tries the meter on the newest events.
// If no node has dry runs yet, the error is an [errors.ErrUnsupported].
func (c *Client) PreviewMeter(ctx context.Context, m oncelog.Meter) (oncelog.MeterPreview, error) {
	if err := m.Validate(); err != nil {
		return oncelog.MeterPreview{}, err
	}
	return c.preview(ctx, http.MethodPut, m.Name, wire.Definition{Meter: m})
}

// PreviewMeterChange is like [Client.PreviewMeter] for [Client.ChangeMeter]. The meter needn't be ready yet.
func (c *Client) PreviewMeterChange(ctx context.Context, name string, change oncelog.MeterChange) (oncelog.MeterPreview, error) {
	if err := change.Validate(); err != nil {
		return oncelog.MeterPreview{}, err
	}
	return c.preview(ctx, http.MethodPatch, name, change)
}

func (c *Client) preview(ctx context.Context, method, name string, document any) (oncelog.MeterPreview, error) {
	r, err := meterRequest(method, name, "", url.Values{"dry_run": {"true"}})
	if err != nil {
		return oncelog.MeterPreview{}, err
	}
	r.document = document
	r.isDryRun = true
	return ask(ctx, c, r, wire.Decode[oncelog.MeterPreview])
}

// SetMeterKeep changes the [oncelog.Meter.Keep] of a meter with a window, and ends its pause after a restore. Rows that
// are older are permanently removed within seconds.
func (c *Client) SetMeterKeep(ctx context.Context, name, keep string) (oncelog.MeterStatus, error) {
	return c.askMeter(ctx, name, request{method: http.MethodPut, path: "/keep", document: wire.Keep{Keep: keep}})
}

// SetThresholds replaces the thresholds of a meter. They apply to the events after this call. The error is an
// [oncelog.ErrInvalid] if the meter can't have them, and an [oncelog.ErrNotReady] until the meter is ready.
//
// A balance whose thresholds change gets the new rules.
func (c *Client) SetThresholds(ctx context.Context, name string, t oncelog.Thresholds) (oncelog.MeterStatus, error) {
	return c.askMeter(ctx, name, request{method: http.MethodPut, path: "/thresholds", document: t})
}

// SetThresholdsWithNewRules is like [Client.SetThresholds], but a balance gets the new rules even if its thresholds stay
// the same, see [oncelog.MeterStatus.HasOldRules].
func (c *Client) SetThresholdsWithNewRules(ctx context.Context, name string, t oncelog.Thresholds) (oncelog.MeterStatus, error) {
	return c.askMeter(ctx, name, request{method: http.MethodPut, path: "/thresholds?new_rules=true", document: t})
}

// RemoveThresholds removes a meter's thresholds, if it has any. Its notices stay.
func (c *Client) RemoveThresholds(ctx context.Context, name string) error {
	r, err := meterRequest(http.MethodDelete, name, "/thresholds", nil)
	if err != nil {
		return err
	}
	return c.do(ctx, r, ignore)
}

// meterPoll is how often AwaitMeter asks.
const meterPoll = 100 * time.Millisecond

// AwaitMeter waits until a meter has counted the events that were stored before it was created. While it
// waits, it calls progress with the meter's status, unless progress is nil. If a balance can't be built, the
// error is an [oncelog.ErrRefused] with the reason.
func (c *Client) AwaitMeter(
	ctx context.Context, name string, progress func(oncelog.MeterStatus),
) (oncelog.MeterStatus, error) {
	for {
		m, err := c.Meter(ctx, name, oncelog.Linearizable)
		if err != nil || m.Ready {
			return m, err
		}
		if m.Failure != "" {
			return m, fmt.Errorf("%w: %s", oncelog.ErrRefused, m.Failure)
		}
		if progress != nil {
			progress(m)
		}
		sleep.For(ctx, meterPoll)
	}
}

// Meters returns the meters whose topics the token may read, sorted by name.
func (c *Client) Meters(ctx context.Context, consistency oncelog.Consistency) ([]oncelog.MeterStatus, error) {
	r := request{method: http.MethodGet, path: withParameters(metersPath, consistencyOnly(consistency))}
	return ask(ctx, c, r, wire.Decode[[]oncelog.MeterStatus])
}

// Meter returns one meter. The error is an [oncelog.ErrNotFound] if there is none with this name.
func (c *Client) Meter(ctx context.Context, name string, consistency oncelog.Consistency) (oncelog.MeterStatus, error) {
	return c.askMeter(ctx, name, request{method: http.MethodGet, path: withParameters("", consistencyOnly(consistency))})
}

// MeterTotals returns rows of a meter, in the form of [Client.Aggregate] but without a permalink. Without q.Where, it may
// also take any time as long as the node stays responsive.
// The rows only have the values of [oncelog.Meter.Also] if q.Also is set.
// Skipped, Removed and Erased are those of the whole meter. The error is an [oncelog.ErrNotFound], an
// [oncelog.ErrInvalidQuery], an [oncelog.ErrNotReady], an [oncelog.ErrExpired], an [oncelog.ErrTrimmed], an
// [oncelog.ErrTooManyGroups] or that of any read.
func (c *Client) MeterTotals(
	ctx context.Context, name string, q oncelog.MeterQuery, consistency oncelog.Consistency,
) (oncelog.Totals, error) {
	totals, err := c.meterTotals(ctx, name, &q, consistency)
	// Nodes of version 0.14.0 reject the parameter, and always return the rows that it asks for.
	if q.Partial && errors.Is(err, errors.ErrUnsupported) {
		q.Partial = false
		return c.meterTotals(ctx, name, &q, consistency)
	}
	return totals, err
}

func (c *Client) meterTotals(
	ctx context.Context, name string, q *oncelog.MeterQuery, consistency oncelog.Consistency,
) (oncelog.Totals, error) {
	r, err := meterRequest(http.MethodGet, name, "/totals", wire.MeterParameters(q, consistency))
	if err != nil {
		return oncelog.Totals{}, err
	}
	if len(q.Where) == 0 {
		return scan(ctx, c, r.path, consistency, wire.ReadMeterTotals)
	}
	// This usually reads one customer's rows, so another node is better than waiting.
	return ask(ctx, c, r, func(text []byte) (oncelog.Totals, error) {
		return wire.ReadMeterTotals(bytes.NewReader(text))
	})
}

// Forget removes rows of a meter. The nodes then purge the rows' texts from their files, as after
// [Client.Erase]. [Client.Erasures] lists the request, and shows which nodes are pending.
func (c *Client) Forget(ctx context.Context, f oncelog.Forgetting) (oncelog.Forgotten, error) {
	parameters := url.Values{"where": f.Where}
	if f.Reason != "" {
		parameters.Set("reason", f.Reason)
	}
	r, err := meterRequest(http.MethodDelete, f.Meter, "/totals", parameters)
	if err != nil {
		return oncelog.Forgotten{}, err
	}
	if err := f.Validate(); err != nil {
		return oncelog.Forgotten{}, err
	}
	return ask(ctx, c, r, wire.Decode[oncelog.Forgotten])
}

// ForgetRows is [Client.Forget] without a reason.
func (c *Client) ForgetRows(ctx context.Context, name string, where []string) (oncelog.Forgotten, error) {
	return c.Forget(ctx, oncelog.Forgetting{Meter: name, Where: where})
}

// RemoveMeter removes a meter with its rows. The error is an [oncelog.ErrNotFound] if there is no such
// meter, and an [oncelog.ErrRefused] if it's [oncelog.MeterStatus.Protected].
func (c *Client) RemoveMeter(ctx context.Context, name string) error {
	r, err := meterRequest(http.MethodDelete, name, "", nil)
	if err != nil {
		return err
	}
	return c.do(ctx, r, ignore)
}

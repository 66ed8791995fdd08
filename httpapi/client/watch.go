package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// watchSilence is how long a stream of frames may be silent. A node sends one each second.
const watchSilence = 10 * time.Second

// Watch returns the history of the last 15 minutes, and the current state of the cluster as a
// sequence of frames. A frame arrives every second, and as soon as the leader changes. If a node
// fails, the sequence continues at the next one, without missing a change. It ends without an error
// when ctx ends.
//
// You must range over the frames or end ctx. Otherwise the connection stays open.
func (c *Client) Watch(ctx context.Context) (past oncelog.History, frames iter.Seq2[oncelog.Frame, error], err error) {
	w := &watcher{client: c}
	err = c.persist(ctx, request{}, func(b *backoff) (err error) {
		past, err = w.open(ctx, b.since)
		return err
	})
	if err != nil {
		return past, nil, err
	}
	return past, func(yield func(oncelog.Frame, error) bool) {
		defer w.close()
		for {
			f, err := w.next(ctx)
			if ctx.Err() != nil || !yield(f, err) || err != nil {
				return
			}
		}
	}, nil
}

// watcher reads the cluster's state from one stream after the other.
type watcher struct {
	client *Client
	// body is the response that is being read, or nil. lines reads it.
	body  io.ReadCloser
	lines *lines
	// last is the last frame. missed has the changes between it and the next node's first frame,
	// from that node's history.
	last   oncelog.Frame
	missed []oncelog.Change
}

// open connects to a node and reads the history. waitsSince is when the caller started to wait for
// it.
func (w *watcher) open(ctx context.Context, waitsSince time.Time) (past oncelog.History, err error) {
	r := request{
		method: http.MethodGet, path: "/cluster", accept: "text/event-stream",
		silence: watchSilence, waitsSince: waitsSince,
	}
	res, err := w.client.send(ctx, r) //nolint:bodyclose // watcher.close does it
	if err != nil {
		return past, err
	}
	w.body = res.Body
	w.lines = new(lines)
	w.lines.reset(res.Body)
	if past, err = readState(ctx, w.lines, "history", wire.Decode[oncelog.History]); err != nil {
		w.close()
	}
	return past, err
}

// next returns the next frame, from another node if this one fails.
func (w *watcher) next(ctx context.Context) (f oncelog.Frame, err error) {
	err = w.client.persist(ctx, request{}, func(b *backoff) error {
		if w.body == nil {
			past, err := w.open(ctx, b.since)
			if err != nil {
				return err
			}
			w.missed = slices.DeleteFunc(past.Changes, w.isKnown)
		}
		if f, err = readState(ctx, w.lines, "frame", wire.Decode[oncelog.Frame]); err != nil {
			w.close()
			b.since = time.Now() // only connecting has a time limit
			return err
		}
		f.Changes = append(w.missed, f.Changes...)
		w.last = f
		w.missed = nil
		return nil
	})
	return f, err
}

// isKnown reports whether a change in another node's history happened before the last frame. Nodes
// notice a new leader at different times, so the term decides.
func (w *watcher) isKnown(c oncelog.Change) bool {
	if c.What == oncelog.LeaderChanged {
		return c.Term <= w.last.Cluster.Term
	}
	return !c.At.After(w.last.At)
}

func (w *watcher) close() {
	if w.body != nil {
		_ = w.body.Close()
		w.body = nil
	}
}

// readState reads the next message of a stream, which must have the given name, and decodes its
// data.
func readState[T any](
	ctx context.Context, stream *lines, name string, decode func([]byte) (T, error),
) (state T, err error) {
	var m message
	if err := m.read(stream); err != nil {
		return state, incompleteAnswer(ctx, err)
	}
	if m.event != name {
		return state, fmt.Errorf("client: %w: a message %q where %q belongs", wire.ErrAnswer, m.event, name)
	}
	if state, err = decode(m.data); err != nil {
		return state, fmt.Errorf("client: %w", errors.Join(wire.ErrAnswer, err))
	}
	return state, nil
}

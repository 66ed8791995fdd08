package httpapi

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// deadLetters handles GET /consumers/{name}/dead. A response has at most about 1 MiB, and a link to
// the next one.
func (s *Server) deadLetters(w http.ResponseWriter, r *http.Request) error {
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	p, err := newParams(r, "after", "limit")
	if err != nil {
		return err
	}
	q := oncelog.Query{Limit: math.MaxInt}
	if err := errors.Join(p.ids(&q), p.count("limit", &q.Limit)); err != nil {
		return err
	}
	sc := s.getScratch()
	defer s.putScratch(sc)
	text := append(sc.out[:0], '[')
	more := false
	err = s.withTimeout(r, func(ctx context.Context) (err error) {
		text, more, err = s.appendDeadLetters(ctx, text, r.PathValue("name"), &q)
		return err
	})
	if err != nil {
		return err
	}
	if more {
		p.values.Set("after", strconv.FormatUint(q.After, 10))
		w.Header()["Link"] = []string{"<?" + p.values.Encode() + `>; rel="next"`}
	}
	s.send(w, r, sc, append(text, ']'))
	return nil
}

// appendDeadLetters appends the dead letters that q selects by After and Limit, and advances After.
// It stops once it has appended pageBytes, and returns whether there are more.
func (s *Server) appendDeadLetters(
	ctx context.Context, dst []byte, name string, q *oncelog.Query,
) (_ []byte, more bool, err error) {
	const step = 16 // each can have the largest payload
	g := grantOf(ctx)
	for begin, count := len(dst), 0; ; {
		letters, err := s.cfg.Consumers.DeadLetters(ctx, name, q.After, step)
		if err != nil || len(letters) == 0 {
			return dst, false, err
		}
		for i := range letters {
			l := &letters[i]
			// The consumer may have had other topics before.
			if g != nil && l.Topic != "" && !g.MayUse(l.Topic) {
				q.After = l.ID
				continue
			}
			if count == q.Limit || len(dst) >= pageBytes {
				return dst, true, nil
			}
			if len(dst) > begin {
				dst = append(dst, ',')
			}
			dst = wire.AppendDeadLetter(dst, l)
			q.After = l.ID
			count++
		}
	}
}

// removeDeadLetter handles DELETE /consumers/{name}/dead/{id}. It's too frequent for GET /audit.
func (s *Server) removeDeadLetter(ctx context.Context, c *call) (none noContent, _ error) {
	id, err := eventID(c.PathValue("id"))
	if err != nil {
		return none, err
	}
	if err := s.cfg.Consumers.RemoveDeadLetter(ctx, c.name, id); err != nil {
		return none, asUnknown(err)
	}
	s.audit(c.Request).Info("dead letter removed", "consumer", c.name, "id", id)
	return none, nil
}

// retryDeadLetters handles POST /consumers/{name}/dead/retry.
func (s *Server) retryDeadLetters(ctx context.Context, c *call, retry wire.Retry) (oncelog.Retried, error) {
	retried, err := s.cfg.Consumers.RetryDeadLetters(ctx, c.name, retry.IDs)
	c.audit(retried.Count > 0, "consumer", c.name, "count", retried.Count)
	return retried, asUnknown(err)
}

// removeDeadLetters handles DELETE /consumers/{name}/dead.
func (s *Server) removeDeadLetters(ctx context.Context, c *call) (wire.Removed, error) {
	count, err := s.cfg.Consumers.RemoveDeadLetters(ctx, c.name)
	c.audit(count > 0, "consumer", c.name, "count", count)
	return wire.Removed{Count: count}, asUnknown(err)
}

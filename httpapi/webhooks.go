package httpapi

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// maxWebhookBytes limits the body of a webhook. It exceeds the limit for payloads, because some
// senders indent their JSON, and the log doesn't keep that white space.
const maxWebhookBytes = 4 * oncelog.MaxPayloadBytes

const inboxPath = "/inbox/{name}"

// codeSignature is the code for a webhook without a valid signature.
const codeSignature wire.Code = "bad_signature"

// webhook handles POST /inbox/{name}. Senders of webhooks choose the host name, the headers and the
// body. So guard doesn't apply to them, and their Accept header is ignored.
func (s *Server) webhook(w http.ResponseWriter, r *http.Request) error {
	err := s.storeWebhook(w, r)
	if errors.Is(err, oncelog.ErrDiskFull) {
		// Few senders, and no proxies, retry after a 507.
		p := wire.ProblemOf(err)
		p.Status = http.StatusServiceUnavailable
		return &p
	}
	return err
}

func (s *Server) storeWebhook(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("name")
	box := s.inboxes[name]
	if box == nil {
		return fmt.Errorf("inbox %q: %w", name, oncelog.ErrNotFound)
	}
	if err := checkWebhook(r); err != nil {
		return err
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxWebhookBytes)
	sc := s.getScratch()
	memory := reservation{budget: s.webhooks}
	defer s.putScratch(sc)
	defer memory.release()
	timeout, err := s.receive(w, r, &memory, func(in *requestBuffer) error {
		now, isSure := s.log.Now()
		event, err := box.Event(r.Header, in.body, now)
		event.Timestamp = s.now().UTC() // unlike the signature, it follows a test clock
		sc.events = append(sc.events[:0], event)
		if errors.Is(err, inbox.ErrSigningTime) && !isSure {
			return clockProblem(err)
		}
		if errors.Is(err, inbox.ErrSignature) {
			return newProblem(http.StatusUnauthorized, codeSignature, "%v", err)
		}
		return rejection.InTopic(err, box.Topic)
	})
	if err != nil {
		return err
	}
	event := sc.events[0] // storing clears the slice
	store := func(events []oncelog.Event) ([]oncelog.Receipt, error) {
		ctx, cancel := startWork(r, timeout)
		defer cancel()
		// An inbox checks a signature instead of a token, so there is no grant for grantedLog to check.
		return publishWith(ctx, s.log.PublishWebhook, events)
	}
	receipts, err := store(sc.events)
	if err == nil && receipts[0].Conflict && box.Apart(r.Header, &event) {
		receipts, err = store(append(sc.events[:0], event))
	}
	if err != nil {
		return rejection.InTopic(singleEventError(err), event.Topic)
	}
	return s.writeReceipt(w, sc, &receipts[0])
}

// checkWebhook checks everything that is known before the body arrives.
func checkWebhook(r *http.Request) error {
	if _, err := contentType(r.Header, mediaJSON); err != nil {
		return newProblem(http.StatusUnsupportedMediaType, codeMediaType,
			"%v; at GitHub, this is the content type in the webhook's settings", err)
	}
	if contentEncoding(r.Header) != "" {
		return newProblem(http.StatusUnsupportedMediaType, codeEncoding, "a webhook must not be compressed")
	}
	if r.ContentLength > maxWebhookBytes {
		return fmt.Errorf("a webhook of %d bytes: %w", r.ContentLength, oncelog.ErrTooLarge)
	}
	return nil
}

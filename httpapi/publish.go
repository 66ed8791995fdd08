package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/lostreply"
)

// publish handles POST /publish.
func (s *Server) publish(w http.ResponseWriter, r *http.Request) error {
	s.markLeader(w)
	media, err := contentType(r.Header, mediaJSON, mediaCloudEvent)
	if media == mediaCloudEvent || isBinaryCloudEvent(r.Header) {
		return s.publishCloudEvent(w, r)
	}
	if err != nil {
		return err
	}
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	sc := s.getScratch()
	memory := reservation{budget: s.memory}
	defer s.putScratch(sc)
	defer memory.release()
	timeout, err := s.receive(w, r, &memory, func(in *requestBuffer) error {
		event, err := in.decoder.Event(in.body)
		sc.events = append(sc.events[:0], event)
		return in.blame(err)
	})
	if err != nil {
		return err
	}
	if prefers(r.Header, "respond-async") {
		queued := wire.AppendQueued(sc.out[:0], sc.events[0].EventID)
		return singleEventError(s.enqueue(w, r, timeout, sc.events, jsonType, queued))
	}
	receipts, err := s.store(r, timeout, sc.events)
	if err != nil {
		return singleEventError(err)
	}
	return s.writeReceipt(w, sc, &receipts[0])
}

// writeReceipt sends the receipt of a single event, or returns the error for its refusal.
func (s *Server) writeReceipt(w http.ResponseWriter, sc *scratch, receipt *oncelog.Receipt) error {
	if receipt.Status == oncelog.Refused {
		return receipt.Err()
	}
	sc.out = wire.AppendReceipt(sc.out[:0], receipt)
	s.write(w, http.StatusOK, jsonType, sc.out)
	return nil
}

// publishBatch handles POST /publish/batch with an array of events or CloudEvents, or a stream of
// lines.
func (s *Server) publishBatch(w http.ResponseWriter, r *http.Request) error {
	s.markLeader(w)
	media, err := contentType(r.Header, mediaJSON, mediaLines, mediaCloudEvents)
	if err != nil {
		return err
	}
	if media == mediaLines {
		return s.publishLines(w, r)
	}
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	sc := s.getScratch()
	memory := reservation{budget: s.memory}
	defer s.putScratch(sc)
	defer memory.release()
	timeout, err := s.receive(w, r, &memory, func(in *requestBuffer) (err error) {
		if media == mediaCloudEvents {
			sc.events, err = in.decoder.CloudEvents(sc.events[:0], in.body, s.now())
			return in.blame(err)
		}
		sc.events, err = in.decoder.Batch(sc.events[:0], in.body)
		return in.blame(err)
	})
	if err != nil {
		return err
	}
	if media == mediaCloudEvents {
		return cloudEventError(s.storeBatch(w, r, sc, timeout, s.storeCloudEvents))
	}
	return s.storeBatch(w, r, sc, timeout, s.store)
}

// storeFunc is the type of [Server.store].
type storeFunc func(*http.Request, time.Duration, []oncelog.Event) ([]oncelog.Receipt, error)

// storeBatch publishes the events in sc with store, and sends the response.
func (s *Server) storeBatch(
	w http.ResponseWriter, r *http.Request, sc *scratch, timeout time.Duration, store storeFunc,
) error {
	if len(sc.events) == 0 { // CloudEvents allows empty batches
		s.writeReceipts(w, r, sc, nil)
		return nil
	}
	if prefers(r.Header, "respond-async") {
		return s.enqueue(w, r, timeout, sc.events, jsonType, wire.AppendQueuedBatch(sc.out[:0], len(sc.events)))
	}
	receipts, err := store(r, timeout, sc.events)
	if err != nil {
		return err
	}
	if prefers(r.Header, "return=minimal") {
		w.Header()["Preference-Applied"] = []string{"return=minimal"}
		sc.out = wire.AppendBatchHead(sc.out[:0], receipts, false)
		s.write(w, http.StatusOK, jsonType, sc.out)
		return nil
	}
	s.writeReceipts(w, r, sc, receipts)
	return nil
}

// receive reads and decodes the body of a publication, and returns its timeout. It releases the
// memory for the text, because the wait for the log may be long.
func (s *Server) receive(
	w http.ResponseWriter, r *http.Request, memory *reservation, decode func(*requestBuffer) error,
) (time.Duration, error) {
	return s.receiveWithin(w, r, s.cfg.RequestTimeout, memory, func(in *requestBuffer) (int, error) {
		return len(in.body), decode(in)
	})
}

// receiveWithin is receive with a timeout of at most longest. decode returns the memory that its
// events need.
func (s *Server) receiveWithin(w http.ResponseWriter, r *http.Request, longest time.Duration, memory *reservation,
	decode func(*requestBuffer) (int, error),
) (time.Duration, error) {
	timeout, err := s.timeout(r.Header)
	if err != nil {
		return 0, err
	}
	timeout = min(timeout, longest)
	in := s.getRequestBuffer()
	defer s.putRequestBuffer(in)
	if err := s.readAdmitted(w, r, in, memory, timeout); err != nil {
		return 0, err
	}
	size, err := decode(in)
	if err != nil {
		return 0, withArrayHint(err, r, in.body)
	}
	memory.shrink(size)
	return timeout, nil
}

// smallBodyBytes is the longest body that may turn out to be a small request, for which the log keeps room.
const smallBodyBytes = 128 << 10

// readAdmitted reads a body with events, unless it's large and the log would reject them.
func (s *Server) readAdmitted(
	w http.ResponseWriter, r *http.Request, in *requestBuffer, memory *reservation, timeout time.Duration,
) error {
	if r.ContentLength > 0 && r.ContentLength <= smallBodyBytes {
		memory.spare = s.smallBodies
	}
	var rejection error
	if n := r.ContentLength; n < 0 || n > freeBytes && n <= oncelog.MaxBodyBytes {
		rejection = s.log.Admit(max(n, 0), timeout)
	}
	if rejection == nil {
		return s.readBody(w, r, in, memory, oncelog.MaxBodyBytes)
	}
	// Some clients and proxies send even a small body in chunks, without its length.
	mayBeSmall := r.ContentLength < 0 && r.Header.Get("Expect") == "" && errors.Is(rejection, oncelog.ErrQueueFull)
	if !mayBeSmall {
		return rejection
	}
	err := s.readBody(w, r, in, memory, smallBodyBytes)
	if errors.Is(err, oncelog.ErrTooLarge) {
		return rejection
	}
	return err
}

// store publishes events and returns their receipts, within the timeout.
func (s *Server) store(r *http.Request, timeout time.Duration, events []oncelog.Event) ([]oncelog.Receipt, error) {
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	if prefers(r.Header, "urgent") {
		ctx = context.WithValue(ctx, urgentKey{}, true)
	}
	if prefers(r.Header, wire.Lenient) {
		ctx = asLenient(ctx)
	}
	return s.publishEvents(ctx, events)
}

// publishFunc is [Publisher.Publish] or [WebhookPublisher.PublishWebhook].
type publishFunc func(context.Context, []oncelog.Event) ([]oncelog.Receipt, error)

// publishEvents publishes events that don't come from an inbox.
func (s *Server) publishEvents(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	return publishWith(ctx, s.log.Publish, events)
}

// publishCopy is like publishEvents, for a caller that retries after an [oncelog.ErrQueueFull]. The log may clear the
// slice as soon as the events are in its queue, and still reject them.
func (s *Server) publishCopy(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	return s.publishEvents(ctx, slices.Clone(events))
}

// publishWith publishes events and checks that there is a receipt for each.
func publishWith(ctx context.Context, publish publishFunc, events []oncelog.Event) ([]oncelog.Receipt, error) {
	notePublished := lostreply.Prepare(ctx, events)
	receipts, err := publish(ctx, events)
	if err != nil {
		return nil, asUnknown(err)
	}
	if len(receipts) != len(events) {
		return nil, fmt.Errorf("the log returned %d receipts for %d events", len(receipts), len(events))
	}
	notePublished()
	return receipts, nil
}

// enqueue responds as soon as the events are in the queue, before they are stored.
func (s *Server) enqueue(
	w http.ResponseWriter, r *http.Request, timeout time.Duration,
	events []oncelog.Event, contentType []string, response []byte,
) error {
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	notePublished := lostreply.Prepare(ctx, events)
	if err := s.log.Enqueue(ctx, events); err != nil {
		return asUnknown(err)
	}
	notePublished()
	w.Header()["Preference-Applied"] = []string{"respond-async"}
	s.write(w, http.StatusAccepted, contentType, response)
	return nil
}

// writeReceipts sends the receipts of a batch.
func (s *Server) writeReceipts(w http.ResponseWriter, r *http.Request, sc *scratch, receipts []oncelog.Receipt) {
	out := s.newChunkWriter(w, r, jsonType, sc.out)
	out.buf = wire.AppendBatchHead(out.buf, receipts, true)
	for i := range receipts {
		if i > 0 {
			out.buf = append(out.buf, ',')
		}
		out.buf = wire.AppendReceipt(out.buf, &receipts[i])
		out.sendIfFull()
	}
	out.buf = wire.AppendBatchTail(out.buf)
	out.finish()
	sc.out = out.buf
}

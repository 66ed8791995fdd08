package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/bulk"
	"github.com/oncelog/oncelog/httpapi/internal/otlp"
	"github.com/oncelog/oncelog/httpapi/internal/shipment"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
)

// shipperTimeout limits the wait for a majority. Exporters time out after 10 s, and some then drop
// their batch, so they must get their 503 well before.
const shipperTimeout = 5 * time.Second

// partsTimeout limits the time for all parts of a request. Each part has its own shipperTimeout.
const partsTimeout = time.Minute

// protocol is a protocol of log shippers.
type protocol int

// The zero protocol is oncelog's own API.
const (
	protocolOTLP protocol = iota + 1
	protocolElasticsearch
)

const mediaProtobuf = "application/x-protobuf"

var protobufType = []string{mediaProtobuf}

// otlpEncoding returns the encoding of a request, and the Content-Type of its response. It returns
// protobuf together with an error, so that the error can be sent.
func otlpEncoding(h http.Header) (otlp.Encoding, []string, error) {
	media, err := contentType(h, mediaProtobuf, mediaJSON)
	if media == mediaJSON {
		return otlp.JSON, jsonType, nil
	}
	return otlp.Protobuf, protobufType, err
}

// exportLogs handles POST /v1/logs.
func (s *Server) exportLogs(w http.ResponseWriter, r *http.Request) error {
	encoding, responseType, err := otlpEncoding(r.Header)
	if err != nil {
		return err
	}
	return s.ship(w, r, otlp.Source, encoding.Decode, func(results []shipment.Result) {
		s.write(w, http.StatusOK, responseType, encoding.Response(results))
	})
}

// bulk handles Elasticsearch's bulk API.
func (s *Server) bulk(w http.ResponseWriter, r *http.Request) error {
	// contentType would take text/json for JSON.
	if strings.HasPrefix(strings.ToLower(r.Header.Get("Content-Type")), "text/") {
		return newProblem(http.StatusUnsupportedMediaType, codeMediaType,
			"the content type must be %s or %s", mediaLines, mediaJSON)
	}
	if _, err := contentType(r.Header, mediaLines, mediaJSON, "application/vnd.elasticsearch+x-ndjson"); err != nil {
		return err
	}
	begin := time.Now()
	var actions []bulk.Action
	return s.ship(w, r, bulk.Source, func(sh *shipment.Shipment, body []byte) (err error) {
		actions, err = bulk.Decode(sh, body, r.PathValue("index"))
		return err
	}, func(results []shipment.Result) {
		sc := s.getScratch()
		defer s.putScratch(sc)
		setProduct(w)
		out := s.newChunkWriter(w, r, jsonType, sc.out)
		out.buf = bulk.AppendHead(out.buf, results, time.Since(begin))
		for i := range results {
			if i > 0 {
				out.buf = append(out.buf, ',')
			}
			out.buf = bulk.AppendItem(out.buf, actions[i], &results[i])
			out.sendIfFull()
		}
		out.buf = append(out.buf, bulk.Tail...)
		out.finish()
		sc.out = out.buf
	})
}

// elasticsearch handles the other requests that shippers send to Elasticsearch.
func (s *Server) elasticsearch(w http.ResponseWriter, r *http.Request) error {
	s.drain(w, r) // Filebeat's template is larger than what net/http would discard
	status, body := bulk.Answer(r.Method, r.PathValue("api"))
	if status == http.StatusNotFound && isWrite(r) {
		s.warnOfDrop(r, status, "oncelog doesn't have this API of Elasticsearch; send logs to /elasticsearch/_bulk")
		s.noteFailure(r, oncelog.ErrNotFound)
	}
	setProduct(w)
	s.write(w, status, jsonType, body)
	return nil
}

// setProduct sets the header without which Elasticsearch's own clients refuse to work.
func setProduct(w http.ResponseWriter) { w.Header().Set("X-Elastic-Product", "Elasticsearch") }

// ship stores the records that decode finds in a request, and passes their results to respond.
// source is the default source.
func (s *Server) ship(w http.ResponseWriter, r *http.Request, source string,
	decode shipment.Decoder, respond func([]shipment.Result),
) error {
	topic, err := fixedTopic(r)
	if err != nil {
		return err
	}
	memory := reservation{budget: s.memory}
	defer memory.release()
	options := shipment.Options{Topic: topic, Source: source, Reserve: func(bytes int) error {
		// A budget only has to cover the largest batch, and a reservation beyond the budget would
		// never succeed.
		return memory.grow(min(bytes, max(int(s.cfg.MaxBufferedBytes), 2*oncelog.MaxBodyBytes)))
	}}
	var sh *shipment.Shipment
	timeout, err := s.receiveWithin(w, r, shipperTimeout, &memory, func(in *requestBuffer) (_ int, err error) {
		options.Now = s.now().UTC()
		if sh, err = shipment.Read(options, in.body, decode); err != nil {
			return 0, err
		}
		if sh.InParts() {
			in.body = nil // the shipment keeps it, so the next request must not reuse it
		}
		return sh.Bytes(), nil
	})
	if errors.Is(err, shipment.ErrMalformed) {
		return badRequest("the request is %v", err)
	}
	if err != nil {
		return err
	}
	total := timeout
	if sh.InParts() {
		requested, _ := requestedTimeout(r.Header) // receiveWithin has checked it
		total = min(requested, partsTimeout)
	}
	ctx, cancel := startWork(r, total)
	defer cancel()
	if err := sh.Publish(asLenient(ctx), s.partPublisher(timeout)); err != nil {
		return err
	}
	s.recordResults(r, sh.Results)
	respond(sh.Results)
	return nil
}

// partPublisher returns the function that stores the parts of one request, each within the timeout.
//
// Only the first part is turned away because of load. A retry starts over with the first part, so a
// request whose first part uses up its token's rate, or fills the queue, might never get further.
func (s *Server) partPublisher(timeout time.Duration) shipment.Publisher {
	first := true
	return func(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if first {
			receipts, err := s.publishEvents(asFirstPart(ctx), events)
			first = err != nil
			return receipts, err
		}
		for {
			receipts, err := s.publishCopy(s.log.Continued(asLaterPart(ctx)), events)
			if !errors.Is(err, oncelog.ErrQueueFull) {
				return receipts, err
			}
			if !sleep.For(ctx, queueFullDelay) {
				return receipts, err
			}
		}
	}
}

// fixedTopic returns the topic that a request sets for all its records, or "".
func fixedTopic(r *http.Request) (string, error) {
	topic := cmp.Or(r.URL.Query().Get("topic"), r.Header.Get("Oncelog-Topic"))
	if topic == "" {
		return "", nil
	}
	probe := oncelog.Event{Topic: topic}
	if first := wire.FieldErrors(probe.Validate())[0]; first.Pointer == "/topic" {
		return "", badRequest("the topic in the query or in Oncelog-Topic %s", first.Detail)
	}
	return topic, nil
}

// recordResults counts and logs the rejected records of a request.
func (s *Server) recordResults(r *http.Request, results []shipment.Result) {
	for i := range results {
		reason := results[i].Rejection()
		if reason == "" {
			continue
		}
		place, fault := "record "+strconv.Itoa(i+1), oncelog.FieldError{Detail: reason}
		if results[i].Conflict {
			s.logRejected(r, place, fault) // the log has counted it as a conflict
		} else {
			s.recordRejected(r, place, fault)
		}
		if results[i].Fault != "" {
			s.noteRejection(r, results[i].Cause())
		}
	}
}

// failShipper is [Server.fail] for a shipper, which gets the error in its own protocol.
func (s *Server) failShipper(w *statusWriter, r *http.Request, proto protocol, err error) {
	p := s.report(r, err)
	// OTLP's clients retry none of 408, 500 and 507.
	if p.Status == http.StatusRequestTimeout || p.Status >= http.StatusInternalServerError {
		p.Status = http.StatusServiceUnavailable
	}
	temporary := p.Status == http.StatusTooManyRequests || p.Status == http.StatusServiceUnavailable
	if !temporary {
		s.warnOfDrop(r, p.Status, p.Detail)
	}
	s.prepareFailure(w, r, &p, err)
	switch {
	case proto == protocolOTLP:
		encoding, responseType, _ := otlpEncoding(r.Header)
		s.write(w, p.Status, responseType, encoding.Status(p.Status, p.Detail))
	case temporary && r.UserAgent() == "":
		// rsyslog 8.2302, which sends no User-Agent, drops its batch after any response. It retries
		// only if the connection breaks.
		w.status = p.Status // for the counter of requests
		panic(http.ErrAbortHandler)
	default:
		setProduct(w)
		s.write(w, p.Status, jsonType, bulk.Error(p.Status, p.Detail))
	}
}

// withBearer returns a request that has its token in the form that tokenOf knows. Many shippers can
// only send a password or an API key. Other paths don't accept these forms, because a browser
// remembers a password, and adds it to later requests automatically.
func withBearer(r *http.Request) *http.Request {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Basic") && !strings.EqualFold(scheme, "ApiKey") {
		return r
	}
	// A token isn't base64, because it contains underscores, and it contains no colon.
	token = strings.TrimSpace(token)
	if pair, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(token, "=")); err == nil {
		if colon := strings.LastIndexByte(string(pair), ':'); colon >= 0 {
			token = string(pair[colon+1:])
		}
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", bearer+" "+token)
	return r
}

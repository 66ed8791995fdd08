// Package inbox turns webhooks into events. If a sender gets no response, it delivers the webhook
// again. The webhook becomes the same event each time, so the log stores it once.
//
// Invariants:
//   - A body is parsed only after its signature was checked.
//   - No error contains a secret.
//
// The package does no network I/O. Package httpapi uses it to serve POST /inbox/{name}.
package inbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Inbox receives the webhooks of one sender.
type Inbox struct {
	// Name is the last part of the inbox's path, and the source of its events.
	Name string
	// Scheme is how the sender signs its webhooks.
	Scheme Scheme
	// SecretFile is the file with the secret that the sender signs with. To replace the secret, add
	// the new one in a second line: both are accepted. The file is read for each webhook.
	SecretFile string
	// Topic is the first part of each event's topic. If the webhook has a type, a dot and the type
	// follow.
	Topic string
}

// maxNameBytes is the length of the longest name.
const maxNameBytes = 64

// Check returns an error if the inbox can't work. The error begins with the name of the invalid
// setting.
func (i *Inbox) Check() error {
	if !pathName.MatchString(i.Name) || len(i.Name) > maxNameBytes {
		return fmt.Errorf("name %q: must be 1 to %d of the characters A-Z a-z 0-9 . "+
			"_ - and begin with a letter or a digit", i.Name, maxNameBytes)
	}
	if _, known := schemes[i.Scheme]; !known {
		return fmt.Errorf("scheme %q: must be %s, %s or %s", i.Scheme, GitHub, Stripe, Standard)
	}
	if !rejection.IsTopic(i.Topic) {
		return fmt.Errorf("topic %q: must be 1 to %d bytes of UTF-8 without control characters",
			i.Topic, oncelog.MaxNameBytes)
	}
	if i.SecretFile == "" {
		return errors.New(`secret-file "": must be the file with the sender's secret`)
	}
	if _, err := i.keys(); err != nil {
		return fmt.Errorf("secret-file: %w", err)
	}
	return nil
}

// pathName matches a name that no client or proxy rewrites in a path.
var pathName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]*$`)

// Event checks the signature of a webhook and returns its event, with the timestamp now. If the
// signed body can't be a payload, the payload is a [SignedBody] that contains it.
//
// The error is an [ErrSignature], an [oncelog.ErrTooLarge], or an [oncelog.ValidationError] with
// pointers into the event. Any other error means that the secret can't be read.
func (i *Inbox) Event(h http.Header, body []byte, now time.Time) (oncelog.Event, error) {
	keys, err := i.keys()
	if err != nil {
		return oncelog.Event{}, fmt.Errorf("secret of inbox %s: %w", i.Name, err)
	}
	if i.Scheme == Standard {
		h = standardHeaders(h)
	}
	s := schemes[i.Scheme]
	if err := s.verify(keys, h, body, now); err != nil {
		return oncelog.Event{}, err
	}
	payload, err := wire.CompactPayload(body)
	if errors.Is(err, wire.ErrNotJSON) || errors.Is(err, oncelog.ErrInvalid) {
		payload, err = json.Marshal(SignedBody{body})
	}
	if err != nil {
		return oncelog.Event{}, err
	}
	id, kind, err := s.identify(h, body)
	if err != nil {
		return oncelog.Event{}, err
	}
	e := oncelog.Event{Topic: i.Topic, EventID: id, Timestamp: now.UTC(), Source: i.Name, Payload: payload}
	if topic := i.Topic + "." + kind; kind != "" && (s.typeHeader != "" || rejection.IsTopic(topic)) {
		e.Topic = topic
	}
	return e, e.Validate()
}

// SignedBody is the payload for a body that isn't I-JSON, or isn't an object. If the inbox rejected
// such a webhook, the sender would retry it for days without changing it.
type SignedBody struct {
	// Body has the bytes that were signed. In JSON, they are base64.
	Body []byte `json:"signed_body"`
}

// Apart adds the id of the hook to the event_id of a webhook's event. Several hooks of a sender can
// use the same id for different bodies about the same change. If Apart returns false, don't use the
// event: usually, the headers don't name the hook.
func (i *Inbox) Apart(h http.Header, e *oncelog.Event) bool {
	hook := h.Get(schemes[i.Scheme].hookHeader)
	e.EventID += "." + hook
	return hook != "" && e.Validate() == nil
}

// identify returns the id and the type of a webhook. If the body should have an id but doesn't, the
// id is a hash of the body. The type is "" if the body has none.
func (s *scheme) identify(h http.Header, body []byte) (id, kind string, err error) {
	var members struct {
		ID   jsontext.Value `json:"id"`
		Type jsontext.Value `json:"type"`
	}
	// Even a body that can't be a payload can have an id and a type.
	_ = json.Unmarshal(body, &members, jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
	var missing []oncelog.FieldError
	id = text(members.ID)
	if s.idHeader != "" {
		id = h.Get(s.idHeader)
		if id == "" {
			detail := "needs the header " + s.idHeader
			missing = append(missing, oncelog.FieldError{Pointer: "/event_id", Detail: detail})
		}
	} else if id == "" {
		id = fmt.Sprintf("sha256:%x", sha256.Sum256(body))
	}
	kind = text(members.Type)
	if s.typeHeader != "" {
		kind = h.Get(s.typeHeader)
		if kind == "" {
			missing = append(missing, oncelog.FieldError{Pointer: "/topic", Detail: "needs the header " + s.typeHeader})
		}
	}
	if missing != nil {
		return "", "", &oncelog.ValidationError{Fields: missing}
	}
	return id, kind, nil
}

// text returns the string in a member of the body, or "" if it can't be part of an event's key. It
// doesn't replace invalid characters, because that could make two ids the same.
func text(value jsontext.Value) string {
	if value.Kind() != '"' {
		return ""
	}
	unquoted, err := jsontext.AppendUnquote(nil, value)
	if err != nil || !rejection.IsTopic(string(unquoted)) {
		return ""
	}
	return string(unquoted)
}

package notice

import (
	"encoding/hex"
	"strconv"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// member is the name of the payload's member with the [oncelog.Notice].
const member = "notice"

// Crossing describes an event that has crossed thresholds.
type Crossing struct {
	Event   *eval.Event
	Reached oncelog.Reached
	// Figures are those after the event.
	Figures
	// Window is the start of the row's window, or the zero time.
	Window time.Time
	// Cause is the event's position, and Key the hash of its topic and event_id.
	Cause       uint64
	Key         []byte
	ProcessedAt time.Time
}

// Notice returns the notice for a crossing. It appends the payload to an empty buffer, which may be nil.
//
// The event_id names nobody, and stays the same if the cause gets another position, because it's resent after a restore.
func (r *Reader) Notice(c *Crossing, buffer []byte) oncelog.Event {
	t := r.thresholds
	r.group.Load(c.Event)
	return oncelog.Event{
		Topic: t.Topic, EventID: t.meter + "/" + hex.EncodeToString(c.Key), Source: oncelog.NoticeSource,
		Timestamp: c.ProcessedAt, Payload: t.appendPayload(buffer, c, r.group),
	}
}

// appendPayload doesn't marshal an [oncelog.Notice], because a new field or a new version of Go could change the bytes.
func (t *Thresholds) appendPayload(dst []byte, c *Crossing, group *eval.Reader) []byte {
	p := payload{append(dst, '{')}
	p.addGroup(t.group, group)
	p.open(member)
	p.add("meter", t.meter)
	p.open("reached")
	p.add("percent", c.Reached.Percent)
	p.add("total", c.Reached.Total)
	p.add("balance", c.Reached.Balance)
	p.close(1)
	if t.isBalance {
		p.add("used", c.Used.String())
		p.add("of", c.Of.String())
		p.add("balance", c.Balance.String())
	} else {
		p.addTotal(c)
	}
	p.name("cause")
	p.text = strconv.AppendUint(p.text, c.Cause, 10)
	p.close(2)
	return p.text
}

// payload is a JSON object that is being written. Its strings have the canonical form of RFC 8785.
type payload struct{ text []byte }

func (p *payload) addTotal(c *Crossing) {
	p.add("total", c.Used.String())
	if !c.Window.IsZero() {
		p.add("window", c.Window.Format(time.RFC3339))
	}
	if c.Of.Exceeds(zero) {
		p.add("of", c.Of.String())
	}
}

// add adds a member, unless its value is "".
func (p *payload) add(name, value string) {
	if value != "" {
		p.name(name)
		p.quote(value)
	}
}

func (p *payload) name(name string) {
	if p.text[len(p.text)-1] != '{' {
		p.text = append(p.text, ',')
	}
	p.quote(name)
	p.text = append(p.text, ':')
}

func (p *payload) quote(text string) {
	p.text, _ = jsontext.AppendQuote(p.text, text) // events and meters only have valid UTF-8
}

func (p *payload) open(name string) {
	p.name(name)
	p.text = append(p.text, '{')
}

func (p *payload) close(objects int) {
	for range objects {
		p.text = append(p.text, '}')
	}
}

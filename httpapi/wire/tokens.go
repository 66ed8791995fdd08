package wire

import (
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
)

// NewToken is the response to the request to create a token.
type NewToken struct {
	// ID is the token's id, and Text the token itself.
	ID   string `json:"id"`
	Text string `json:"token"`
	// Pending has the names of the nodes that don't know the token yet.
	Pending []string `json:"pending,omitempty"`
}

// RevokedToken is the response to the request to revoke a token.
type RevokedToken struct {
	ID string `json:"id"`
	// Pending has the names of the nodes that don't know about the revocation yet, and still accept
	// the token.
	Pending []string `json:"pending"`
}

// TokenSettings decodes the body of the request to create a token, as strictly as events. By
// default, the token may use all topics, and is valid for [access.Lifetime].
func (d *Decoder) TokenSettings(text []byte, now time.Time) (access.Settings, error) {
	var doc struct {
		access.Settings
		Expires expiry `json:"expires"`
	}
	doc.Topics = oncelog.TopicPatterns{"*"}
	doc.Expires.Time = now.Add(access.Lifetime).UTC().Truncate(time.Second)
	err := d.request("token", text, &doc, func() error {
		doc.Settings.Expires = doc.Expires.Time
		return doc.Check(now)
	})
	return doc.Settings, err
}

// expiry is a time in a request. It can have any form that the timestamp of an event can have.
type expiry struct{ time.Time }

// UnmarshalJSON implements [json.Unmarshaler].
func (e *expiry) UnmarshalJSON(value []byte) (err error) {
	if value[0] != '"' {
		return errors.New("must be a time such as 2027-06-30T00:00:00Z")
	}
	text := unquoted(value)
	if e.Time, err = oncelog.ParseTimestamp(text); err != nil {
		err = fmt.Errorf("%q %w", clip([]byte(text)), err)
	}
	return err
}

// Permissions is the response of GET /session.
type Permissions struct {
	// Name is the token's name, or "" if the sender has no valid token.
	Name string         `json:"name,omitempty"`
	Can  []access.Right `json:"can"`
	// Topics is nil if the sender may use all topics.
	Topics oncelog.TopicPatterns `json:"topics,omitempty"`
}

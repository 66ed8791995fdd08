package history

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// WalletMeter is the balance that bookings change.
var WalletMeter = oncelog.Meter{Name: "wallet", Topics: []string{"paid"}, Sum: "amount", By: []string{"customer"}, Grants: "granted"}

// RevisedWallet is what WalletMeter becomes. It counts all bookings, including the revised ones.
var RevisedWallet = oncelog.Meter{
	Name: "wallet", Topics: []string{"paid", "paid.later"}, Sum: "amount", By: []string{"customer"}, Grants: "granted",
	Aliases: []string{"amount=cost"},
}

// Booking is the payload of a grant or of usage. It has all that the check needs to know about the request.
type Booking struct {
	Customer string `json:"customer"`
	Amount   int    `json:"amount"`
	Starts   string `json:"starts,omitempty"`
	// Expires is empty for usage.
	Expires string `json:"expires,omitempty"`
	Day     int    `json:"day"`
	Limit   int    `json:"limit"`
	// At replaces Day, unless it's zero. It's a whole second in UTC.
	At time.Time `json:"at,omitzero"`
	// Sent is a time before the first attempt.
	Sent time.Duration `json:"sent"`
	// Revised means that usage has the topic that [RevisedWallet] adds, and its amount in the alias.
	Revised bool `json:"revised,omitzero"`
}

// revisedPayload is the payload of revised usage. Its Amount is wrong, like that of an estimate.
type revisedPayload struct {
	Booking
	Cost int `json:"cost"`
}

// WalletDay returns the start of the day with a number.
func WalletDay(n int) time.Time { return time.Date(2026, 1, 1+n, 0, 0, 0, 0, time.UTC) }

// Timestamp returns the timestamp of the booking's event.
func (b *Booking) Timestamp() time.Time {
	if b.At.IsZero() {
		return WalletDay(b.Day)
	}
	return b.At
}

// at returns the timestamp in the form of Starts and Expires, which sorts like the times.
func (b *Booking) at() string { return b.Timestamp().Format(time.RFC3339) }

// Event returns the booking as an event.
func (b *Booking) Event(id string) oncelog.Event {
	e := oncelog.Event{Topic: WalletMeter.Grants, EventID: id, Source: "test"}
	if b.Expires == "" {
		e.Topic, e.Limits = WalletMeter.Topics[0], oncelog.Limits{WalletMeter.Name: json.Number(strconv.Itoa(b.Limit))}
	}
	e.Timestamp = b.Timestamp()
	e.Payload, _ = json.Marshal(b)
	if b.Revised {
		p := revisedPayload{*b, b.Amount}
		p.Amount++
		e.Topic = RevisedWallet.Topics[1]
		e.Payload, _ = json.Marshal(p)
	}
	return e
}

// BookingOf returns the booking in an event.
func BookingOf(e *oncelog.Event) Booking {
	var p revisedPayload
	_ = json.Unmarshal(e.Payload, &p) // a damaged payload fails the check
	if p.Revised {
		p.Amount = p.Cost
	}
	return p.Booking
}

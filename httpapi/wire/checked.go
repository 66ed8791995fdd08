package wire

import "github.com/oncelog/oncelog"

// Checked returns a Go program's event as the log stores it: without white space between the tokens
// of its payload. It returns the same errors as [Decoder.Event], and a [*SyntaxError] also matches
// [*oncelog.ValidationError].
func Checked(e oncelog.Event) (oncelog.Event, error) {
	if len(e.Payload) > 0 { // Validate reports a missing payload
		payload, err := CompactPayload(e.Payload)
		if err != nil {
			return e, asInvalidEvent(err)
		}
		e.Payload = payload
	}
	return e, e.Validate()
}

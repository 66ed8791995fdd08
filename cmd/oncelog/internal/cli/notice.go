package cli

import (
	"strings"

	"github.com/oncelog/oncelog"
)

// MeterOfNotice returns the meter that has stored an event. Anyone may use the notices' source, so that isn't enough.
func MeterOfNotice(e *oncelog.Event) (meter string, isNotice bool) {
	if e.Source != oncelog.NoticeSource {
		return "", false
	}
	n, err := oncelog.ParseNotice(e.Payload)
	return n.Meter, err == nil && strings.HasPrefix(e.EventID, n.Meter+"/")
}

package metering

import (
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// zoneWarnings compares the offsets that meters have stored with this node's rules. That reads a file, so it keeps
// the results for a minute.
type zoneWarnings struct {
	// mu guards the fields below.
	mu      sync.Mutex
	since   time.Time
	byMeter map[uint32]string
}

// of returns a meter's warning, or "".
func (z *zoneWarnings) of(m *meter.Meter, clock func() time.Time) string {
	if m.Zone == "UTC" || m.Window == "" && !m.Statements {
		return ""
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	if time.Since(z.since) > time.Minute {
		z.since = time.Now()
		z.byMeter = make(map[uint32]string)
	}
	warning, known := z.byMeter[m.Number]
	if !known {
		warning = compareZone(m, clock())
		z.byMeter[m.Number] = warning
	}
	return warning
}

// compareZone only looks a year back and ahead, because most releases of the rules also correct the distant past.
func compareZone(m *meter.Meter, now time.Time) string {
	zone, err := query.LoadZone(m.Zone)
	if err != nil {
		return "" // The meter works without the node's rules.
	}
	const day, offset = 24 * time.Hour, "-07:00"
	for t := now.Add(-365 * day); t.Before(now.Add(365 * day)); t = t.Add(day) {
		stored, own := t.In(m.Location).Format(offset), t.In(zone).Format(offset)
		if stored != own {
			return fmt.Sprintf("the meter %s has the offset %s for %s on %s, but this node's rules have %s; "+
				"update the node's tzdata, and replace the meter if they still differ",
				m.Name, stored, m.Zone, t.UTC().Format(time.DateOnly), own)
		}
	}
	// The meter agrees with this node's rules for that name, but both may be outdated.
	if outdated := wire.ZoneWarnings(m.Zone); len(outdated) > 0 {
		return fmt.Sprintf("the meter %s has the zone %s, and %s", m.Name, m.Zone, outdated[0].Detail)
	}
	return ""
}

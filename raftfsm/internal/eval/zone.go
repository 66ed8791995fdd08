package eval

import (
	"strings"
	"time"
	_ "time/tzdata" // for machines without zone files
)

// LoadZone returns the IANA time zone with this name, or UTC for "" and for "utc", which Grafana sends.
// The error is an [*Error].
func LoadZone(name string) (*time.Location, error) {
	if strings.EqualFold(name, "UTC") {
		return time.UTC, nil
	}
	if name == "Local" || name == "localtime" {
		return nil, &Error{
			"zone", name, "each node could have a different local zone; name one, such as Europe/Berlin or UTC",
		}
	}
	zone, err := time.LoadLocation(name)
	// IANA's names start with a capital. Other files that only some machines have don't, such as
	// "posixrules".
	if err != nil || name != "" && (name[0] < 'A' || name[0] > 'Z') {
		return nil, &Error{
			"zone", name,
			"no time zone has this name; use an IANA name, such as Europe/Berlin, America/New_York or UTC",
		}
	}
	return zone, nil
}

// InZone returns the instant at which the zone's clock shows what a clock in UTC shows at wall. If
// the zone repeats that time, InZone returns the first instant. If the zone skips it, InZone returns
// the end of the gap. [time.Date] guarantees neither.
func InZone(wall time.Time, zone *time.Location) time.Time {
	// No offset is as large as a day, and no zone changes its offset twice in two days. So only
	// these two offsets can apply. If both do, the earlier offset gives the earlier instant.
	const day = 24 * time.Hour
	earlier, later := offsetAt(wall.Add(-day), zone), offsetAt(wall.Add(day), zone)
	for _, offset := range []time.Duration{earlier, later} {
		if t := wall.Add(-offset); offsetAt(t, zone) == offset {
			return t.In(zone)
		}
	}
	return offsetChange(wall.Add(-later), wall.Add(-earlier), zone).In(zone)
}

func offsetAt(t time.Time, zone *time.Location) time.Duration {
	_, seconds := t.In(zone).Zone()
	return time.Duration(seconds) * time.Second
}

// offsetChange returns the instant at which the zone's offset changes, between two instants with
// different offsets. [time.Time.ZoneBounds] wouldn't do, because it also reports bounds at which the
// offset stays the same.
func offsetChange(before, after time.Time, zone *time.Location) time.Time {
	offset := offsetAt(after, zone)
	lo, hi := before.Unix(), after.Unix()
	for hi-lo > 1 {
		if middle := lo + (hi-lo)/2; offsetAt(time.Unix(middle, 0), zone) == offset {
			hi = middle
		} else {
			lo = middle
		}
	}
	return time.Unix(hi, 0)
}

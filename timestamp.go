package oncelog

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	errTimestampForm = errors.New("is not a timestamp like 2025-12-19T06:36:16.388Z")
	errShortened     = errors.New(
		"is a Unix time that was shortened, as spreadsheets do; export it again with all its digits")
	errDayOrMonth = errors.New("could begin with the day or with the month; write the year first, as in 2025-12-19")
)

// ParseTimestamp parses a timestamp and returns it in UTC. It accepts the formats that common
// languages and databases write by default, unless they are ambiguous:
//   - RFC 3339 and ISO 8601, including times without seconds and dates without a time. Without an
//     offset, the time is in UTC
//   - a Unix time in seconds, milliseconds, microseconds or nanoseconds
//   - the formats with month names that HTTP, email, C, Java, JavaScript and spreadsheets use
//
// Digits beyond nanoseconds are ignored. ParseTimestamp returns an error for a date in which the
// day or the month could come first, a time zone without an offset, two offsets that differ, a
// number that a spreadsheet has shortened, a leap second, a date or an offset that doesn't exist,
// and a year outside [MinYear] to [MaxYear] in UTC.
func ParseTimestamp(s string) (time.Time, error) {
	t, _, err := ParseWallClock(s)
	return t, err
}

// ParseWallClock is [ParseTimestamp] for callers that know the writer's time zone. hasOffset is false
// if s is only a reading of some clock, such as "1 Mar 2026". t then shows the same reading in UTC.
func ParseWallClock(s string) (t time.Time, hasOffset bool, err error) {
	s = strings.TrimSpace(s)
	// Package time is fast with the most common format.
	if len(s) > 10 && s[10] == 'T' && (strings.HasSuffix(s, "Z") || strings.HasSuffix(s, "+00:00")) {
		if t, err := time.Parse(time.RFC3339Nano, s); err == nil {
			t, err = checked(t)
			return t, true, err
		}
	}
	if len(s) > 8 && s[8] == 'T' {
		s = basic.ReplaceAllString(s, "$1-$2-$3:$4:$5")
	}
	switch {
	case len(s) >= len("2006-01-02") && (s[4] == '-' || s[4] == '/') && s[7] == s[4]:
		return parseCivil(s)
	case strings.IndexByte(s, '+') > 0 && shortened.MatchString(s):
		return t, false, errShortened
	case isNumber(s):
		t, err = parseUnix(s)
		return t, true, err
	}
	return parseNamed(s)
}

// basic matches the ISO 8601 format without separators, 20060102T150405.
var basic = regexp.MustCompile(`^(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\d)`)

// shortened matches a Unix time whose last digits were rounded away, such as 1.77236E+12. A
// spreadsheet writes E+, and needs ten digits for whole seconds. The printf of C and awk writes e+
// and up to seven digits. Other exponents come from programs that only leave out trailing zeros,
// such as Java's 1.77236013E9.
var shortened = regexp.MustCompile(`^-?\d(([.,]\d{0,8})?E|([.,]\d{0,6})?e)\+\d+$`)

// parseCivil parses a date, and the time of day if there is one. It writes them as in RFC 3339, and
// leaves the rest to package time.
func parseCivil(s string) (t time.Time, hasOffset bool, err error) {
	clock, offset := "00:00:00", time.Duration(0)
	if rest := s[len("2006-01-02"):]; rest != "" {
		zone := strings.TrimLeft(rest[1:], "0123456789:.,")
		clock = rest[1 : len(rest)-len(zone)]
		if len(clock) == len("15:04") {
			clock += ":00"
		}
		hasOffset = zone != ""
		if offset, err = parseZone(zone); err != nil {
			return time.Time{}, false, err
		}
		if strings.IndexByte("Tt _", rest[0]) < 0 {
			return time.Time{}, false, errTimestampForm
		}
	}
	t, err = time.Parse(time.RFC3339Nano, s[:4]+"-"+s[5:7]+"-"+s[8:10]+"T"+clock+"Z")
	if fault := (*time.ParseError)(nil); errors.As(err, &fault) && fault.Message != "" {
		return time.Time{}, false, fmt.Errorf("is not a time%s", fault.Message) // such as ": day out of range"
	}
	if err != nil {
		return time.Time{}, false, errTimestampForm
	}
	t, err = checked(t.Add(-offset))
	return t, hasOffset, err
}

// parseZone parses what follows a time of day: nothing, "Z", "UTC", or an offset such as "+02:00",
// "+0200", "+02" or "UTC +02:00". It rejects other zone names: CST stands for three different
// zones, and a place such as Europe/Paris changes its offset twice a year.
func parseZone(s string) (offset time.Duration, err error) {
	if s == "" || s == "Z" || s == "z" {
		return 0, nil
	}
	const minusSign = "\u2212" // which ISO 8601 prefers
	rest, known := strings.Replace(strings.TrimPrefix(s, " "), minusSign, "-", 1), false
	for _, utc := range [...]string{"Z", "UTC", "GMT"} {
		if rest, known = strings.CutPrefix(rest, utc); known {
			// "UTC +0200" is two hours ahead of UTC, but Z is an offset itself.
			if utc != "Z" && (strings.HasPrefix(rest, " +") || strings.HasPrefix(rest, " -")) {
				rest = rest[1:]
			}
			break
		}
	}
	hasOffset := rest != "" && (rest[0] == '+' || rest[0] == '-')
	if hasOffset {
		if offset, rest, err = parseOffset(rest); err != nil {
			return 0, err
		}
	}
	if !known && !hasOffset || rest != "" && !onlyNamesZone(rest, offset, hasOffset) {
		return 0, fmt.Errorf("ends with %q, where Z or an offset such as +01:00 should be", s)
	}
	return offset, nil
}

var (
	// zoneNotes matches what Go, Java, JavaScript and email write after an offset: the zone's name,
	// a comment, and Go's monotonic clock.
	zoneNotes = regexp.MustCompile(`^( [A-Z]{1,5}| [+-]\d{2,4}|\[[\w!/+:=.-]+\])*( \(.*\))?( m=[+-][\d.]+)?$`)
	// zoneWord matches the parts of these notes: what never changes the time, a name, or an offset.
	zoneWord = regexp.MustCompile(`\[.*?\]|m=.*|\b([A-Z]{1,5})\b|([+-]\d[\d:]*)`)
)

// onlyNamesZone reports whether the notes after a zone can be ignored, because none of them gives
// the time another meaning. Unless hasOffset is set, the zone was Z, UTC or GMT.
func onlyNamesZone(notes string, offset time.Duration, hasOffset bool) bool {
	for _, word := range zoneWord.FindAllStringSubmatch(notes, -1) {
		switch name, number := word[1], word[2]; {
		case name == "AM" || name == "PM" || name == "BC" || name == "BCE":
			return false
		case name != "" && name != "UTC" && name != "GMT" && !hasOffset:
			return false
		case number != "":
			if other, rest, err := parseOffset(number); err != nil || rest != "" || other != offset {
				return false
			}
		}
	}
	return zoneNotes.MatchString(notes)
}

// offsetForm is an offset whose minutes and seconds are optional.
var offsetForm = regexp.MustCompile(`^[+-]\d\d(:?\d\d){0,2}`)

// parseOffset parses an offset at the start of s.
func parseOffset(s string) (offset time.Duration, rest string, err error) {
	text := offsetForm.FindString(s)
	if text == "" {
		return 0, s, nil
	}
	rest = s[len(text):]
	n, _ := strconv.Atoi((strings.ReplaceAll(text[1:], ":", "") + "0000")[:6]) // only digits are left
	hours, minutes, seconds := n/10000, n/100%100, n%100
	if hours > 23 || minutes > 59 || seconds > 59 {
		return 0, "", fmt.Errorf("has no such offset: %s", text)
	}
	offset = time.Duration(hours*3600+minutes*60+seconds) * time.Second
	if s[0] == '-' {
		offset = -offset
	}
	return offset, rest, nil
}

// isNumber reports whether s is a decimal number.
func isNumber(s string) bool {
	if s == "" || s[len(s)-1] < '0' || s[len(s)-1] > '9' || strings.Trim(s, "0123456789.eE+-") != "" {
		return false
	}
	_, err := strconv.ParseFloat(s, 64)
	return err == nil || errors.Is(err, strconv.ErrRange)
}

// unixUnits are the units of a Unix time. A number up to most is read in that unit. The limit for
// seconds is in the year 2603, and the limits for milliseconds and microseconds are in the year
// 9999.
var unixUnits = [...]struct {
	unit time.Duration
	most int64
}{
	{time.Second, 2e10},
	{time.Millisecond, 253402300799999},
	{time.Microsecond, 253402300799999999},
	{time.Nanosecond, math.MaxInt64},
}

// parseUnix parses a Unix time. The size of the number determines its unit.
func parseUnix(s string) (time.Time, error) {
	if strings.ContainsAny(s, "eE") {
		f, _ := strconv.ParseFloat(s, 64)
		s = strconv.FormatFloat(f, 'f', -1, 64)
	}
	whole, fraction, _ := strings.Cut(s, ".")
	if looksLikeDate(whole) {
		return time.Time{}, errors.New("could be a date or a Unix time; write it like 2025-12-19T06:36:16Z")
	}
	n, err := strconv.ParseInt(whole, 10, 64)
	if err != nil || n == math.MinInt64 {
		return time.Time{}, fmt.Errorf("is a Unix time outside the years %d to %d", MinYear, MaxYear)
	}
	nanos, _ := strconv.Atoi((fraction + "000000000")[:9]) // isNumber has checked the digits
	if s[0] == '-' {
		nanos = -nanos
	}
	for _, u := range unixUnits {
		if max(n, -n) > u.most {
			continue
		}
		perSecond := int64(time.Second / u.unit)
		t := time.Unix(n/perSecond, n%perSecond*int64(u.unit)+int64(nanos)/perSecond).UTC()
		return checked(t)
	}
	return time.Time{}, errTimestampForm
}

// looksLikeDate reports whether a number is probably a date and not a Unix time: 20251219, 191225,
// 202512190636, a spreadsheet's days since 1900, or .NET's ticks in our time. As Unix times, these
// numbers would be in the 1970s, in 1990 or after [MaxYear].
func looksLikeDate(number string) bool {
	for _, layout := range [...]string{"2006", "200601021504", "20060102150405"} {
		if len(number) != len(layout) {
			continue
		}
		t, err := time.Parse(layout, number)
		return err == nil && t.Year() >= 1900 && t.Year() <= MaxYear
	}
	switch len(number) {
	case len("46000"), len("191225"), len("20251219"):
		return true
	case len("639000000000000000"):
		return "630" <= number[:3] && number[:3] <= "663"
	}
	return false
}

// namedForms are the formats that contain the name of a month, without their zones.
var namedForms = [...]string{
	"Mon, 2 Jan 2006 15:04:05", // email and HTTP
	"Mon Jan _2 15:04:05 2006", // C, Git, Ruby, Java's Date, and date in a shell
	"Mon Jan _2 2006 15:04:05", // JavaScript's Date
	"2/Jan/2006:15:04:05",      // web server logs
	// Spreadsheets write the rest, often without a time of day.
	"2 Jan 2006 15:04:05",
	"2 January 2006 15:04:05",
	"2-Jan-2006 15:04:05",
	"Jan 2, 2006 15:04:05",
	"January 2, 2006 15:04:05",
}

// aroundZone splits these formats into the text before the zone, the zone, and a year after it.
var aroundZone = regexp.MustCompile(`^(.*?[ :]\d\d?:\d\d:\d\d(?:[.,]\d+)?(?: \d{4})?)(.*?)( \d{4})?$`)

// abbreviation matches a zone such as " CET".
var abbreviation = regexp.MustCompile(`^ [A-Z]{3,5}$`)

// dayOrMonth matches a date that doesn't begin with the year.
var dayOrMonth = regexp.MustCompile(`^\d{1,2}[./-]\d{1,2}[./-]\d`)

// parseNamed parses a timestamp that contains the name of a month. For any other text, it returns
// an error that explains what is wrong.
func parseNamed(s string) (_ time.Time, hasOffset bool, _ error) {
	if dayOrMonth.MatchString(s) {
		return time.Time{}, false, errDayOrMonth
	}
	if !strings.Contains(s, ":") {
		s += " 00:00:00"
	}
	parts := aroundZone.FindStringSubmatch(s)
	if parts == nil {
		return time.Time{}, false, errTimestampForm
	}
	// Package time doesn't get the zone, because it would look up a name in the machine's own zone.
	local, zone := parts[1]+parts[3], parts[2]
	for _, form := range namedForms {
		t, err := time.Parse(form, local)
		if err != nil {
			continue
		}
		offset, err := parseZone(zone)
		if err != nil && abbreviation.MatchString(zone) {
			err = fmt.Errorf("has the zone%s, which is not the same everywhere; write an offset such as +01:00", zone)
		}
		if err != nil {
			return time.Time{}, false, err
		}
		t, err = checked(t.Add(-offset))
		return t, zone != "", err
	}
	return time.Time{}, false, errTimestampForm
}

// A valid timestamp is at least firstTime, and before endTime.
var (
	firstTime = time.Date(MinYear, time.January, 1, 0, 0, 0, 0, time.UTC)
	endTime   = time.Date(MaxYear+1, time.January, 1, 0, 0, 0, 0, time.UTC)
)

// timestampFault describes what is wrong with a timestamp. It returns "" if nothing is.
func timestampFault(t time.Time) string {
	if t.Before(firstTime) || !t.Before(endTime) {
		return fmt.Sprintf("is in the year %d; only %d to %d are kept", t.UTC().Year(), MinYear, MaxYear)
	}
	return ""
}

// checked returns t in UTC, or an error if its year is invalid.
func checked(t time.Time) (time.Time, error) {
	if fault := timestampFault(t); fault != "" {
		return time.Time{}, errors.New(fault)
	}
	return t.UTC(), nil
}

package wire

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// maxElements limits each array in a request, so that a small compressed body can't fill the
// memory. Some arrays have a lower limit, which Validate checks.
func (d *Decoder) maxElements() int64 {
	if d.errors.what == whatErasure {
		return oncelog.MaxErasureIDs
	}
	return oncelog.MaxClaimEvents
}

// numberLimits has the smallest and the largest value of numbers in requests. All other numbers
// must be at least 1.
var numberLimits = map[string][2]uint64{
	"after":             {0, math.MaxUint64 - 1},
	"delay_seconds":     {0, uint64(oncelog.MaxDelay / time.Second)},
	"keep_keys_seconds": {uint64(oncelog.MinKeepKeys / time.Second), uint64(math.MaxInt64 / time.Second)},
	"lanes":             {1, oncelog.MaxLanes},
	"lease_seconds":     {1, uint64(oncelog.MaxLease / time.Second)},
	"limit":             {1, oncelog.MaxClaimEvents},
	"max_age_seconds":   {1, uint64(math.MaxInt64 / time.Second)},
	"max_attempts":      {0, oncelog.MaxAttempts},
	"rate":              {0, math.MaxInt},
	"retry_seconds":     {0, uint64(oncelog.MaxRetryPause / time.Second)},
	"through":           {0, math.MaxUint64},
	"wait":              {0, uint64(oncelog.MaxClaimWait / time.Second)},
}

// emptyFaults has the errors of fields that can be left out, but not be empty.
var emptyFaults = map[string]error{
	"key":    errors.New("must not be empty"),
	"log":    errors.New("must not be empty"),
	"member": errors.New("must not be empty"),
	"node":   errors.New("must not be empty"),
	"source": errors.New("must not be empty"),
	"sum":    errors.New("must not be empty; leave it out to only count"),
	"window": errors.New("must not be empty; leave it out for one total for all time"),
	"zone":   errors.New("must not be empty; leave it out for UTC"),
	"to":     errors.New("must not be empty"),
}

// emptyTopicFaults is emptyFaults for the field topic, by the name of the request. Other requests require their topic.
var emptyTopicFaults = map[string]error{
	whatRule: errors.New("must not be empty; leave it out for all topics that have no rule of their own"),
	whatLoss: errors.New("must not be empty; leave it out for any topic"),
}

const (
	foreignField      = "is not a field of this request"
	fixedField        = "can't be changed, because the rows depend on it; create a second meter"
	unknownPercentile = "is a percentile, which meters don't keep; use /aggregate"
)

// misplaced has the errors of fields that people may expect in an object, but that a request can't have there.
var misplaced = map[reflect.Type]map[string]string{
	reflect.TypeFor[oncelog.Meter](): {"name": foreignField}, // The path has it.
	reflect.TypeFor[oncelog.MeterFunctions](): {
		"p50": unknownPercentile, "p90": unknownPercentile, "p95": unknownPercentile, "p99": unknownPercentile,
	},
	reflect.TypeFor[oncelog.MeterChange](): {
		"sum":  `can't be changed; to read the amount from another field, add an alias, as in "aliases": ["usd=cost"]`,
		"by":   "can't be changed, because the rows depend on it; keep sending the old fields, or create a second meter",
		"keep": "isn't part of a change; set it with PUT /meters/{name}/keep",
		"also": fixedField, "window": fixedField, "zone": fixedField, "grants": fixedField, "after": fixedField,
	},
}

// checkValue returns an error if a field can't have a value. name is "" for an element of an array.
// t is the type that the value is decoded into.
func (d *Decoder) checkValue(name string, value jsontext.Value, t reflect.Type) error {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch kind := value.Kind(); t.Kind() {
	case reflect.Struct:
		if t == reflect.TypeFor[time.Time]() {
			return errors.New("must be a time with an offset, such as 2030-02-01T09:00:00Z")
		}
		return errors.New("must be a JSON object")
	case reflect.Slice:
		if t.Elem().Kind() == reflect.String {
			return errors.New("must be an array of strings")
		}
		return errors.New("must be an array")
	case reflect.Bool:
		if kind != jsontext.KindTrue && kind != jsontext.KindFalse {
			return errors.New("must be true or false")
		}
	case reflect.String:
		if kind != jsontext.KindString {
			return errors.New("must be a string")
		}
		if string(value) == `""` && name == "topic" {
			return emptyTopicFaults[d.errors.what]
		}
		if string(value) == `""` {
			return emptyFaults[name]
		}
	default:
		if !isDigit(value[0]) {
			return errors.New("must be a whole number")
		}
		limits, ok := numberLimits[name]
		if !ok {
			limits = [2]uint64{1, math.MaxUint64}
		}
		if n, err := strconv.ParseUint(string(value), 10, 64); err != nil || n < limits[0] || n > limits[1] {
			return fmt.Errorf("must be a whole number from %d to %d", limits[0], limits[1])
		}
	}
	return nil
}

// withoutZeroFraction turns a number such as 86400.0 into 86400, and returns other JSON values unchanged. Many
// languages write a whole number that way if it's the result of a division.
func withoutZeroFraction(value []byte) []byte {
	if len(value) == 0 || !isDigit(value[0]) {
		return value
	}
	whole, fraction, _ := bytes.Cut(value, []byte("."))
	if len(bytes.TrimRight(fraction, "0")) > 0 {
		return value
	}
	return whole
}

// laneNumber is a lane in a request. Unlike the numbers in other arrays, it can be 0.
type laneNumber int

// UnmarshalJSON implements [json.Unmarshaler].
func (l *laneNumber) UnmarshalJSON(text []byte) error {
	n, err := strconv.ParseUint(string(withoutZeroFraction(text)), 10, 31)
	if err != nil {
		return errors.New("must be the number of a lane")
	}
	*l = laneNumber(n)
	return nil
}

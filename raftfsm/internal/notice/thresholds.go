package notice

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Thresholds are ready for use on one meter. They never change.
type Thresholds struct {
	// Topic is the topic of the notices.
	Topic string
	// Since is when the balance got thresholds with the new rules. It's the zero time for the old rules.
	Since time.Time

	meter     string
	isBalance bool
	// Each list is in ascending order. basisPoints has an element for each percentage.
	percent, total, balance []number
	basisPoints             []uint64
	// of is [oncelog.Thresholds.Of], and ofField is that field, unless it's "".
	of      string
	ofField eval.Field
	group   []groupField
}

// number is one threshold.
type number struct {
	eval.Amount
	// text is its shortest plain form.
	text string
}

const (
	// whole is 100% in basis points.
	whole = 100 * 100
	// maxPercent is for plain meters, where a total can exceed a soft limit.
	maxPercent = 10_000
)

// New checks the thresholds for a valid meter. The error is an [*oncelog.ValidationError].
func New(m *oncelog.Meter, given oncelog.Thresholds) (_ *Thresholds, err error) {
	if err := given.ValidateFor(m); err != nil {
		return nil, err
	}
	t := &Thresholds{Topic: given.Notices, meter: m.Name, isBalance: m.IsBalance(), of: given.Of}
	if err := t.setPercent(given.Percent); err != nil {
		return nil, err
	}
	t.total, err = parseNumbers("/total", given.Total)
	if err != nil {
		return nil, err
	}
	t.balance, err = parseNumbers("/balance", given.Balance)
	if err != nil {
		return nil, err
	}
	if len(t.balance) > 0 && zero.Exceeds(t.balance[0].Amount) {
		return nil, invalid("/balance", "has %s, but a balance never falls below 0, even with a debt; use 0 or more", t.balance[0])
	}
	t.ofField, err = parseOf(given.Of)
	if err != nil {
		return nil, err
	}
	t.group, err = parseGroup(m)
	if err != nil {
		return nil, err
	}
	return t, nil
}

func (t *Thresholds) setPercent(texts []string) (err error) {
	t.percent, err = parseNumbers("/percent", texts)
	if err != nil {
		return err
	}
	most := uint64(maxPercent)
	if t.isBalance {
		most = 100 // the credit pays for the rest
	}
	for _, percent := range t.percent {
		points, err := strconv.ParseUint(percent.Times(100).String(), 10, 64)
		if err != nil || points == 0 || points > most*100 {
			return invalid("/percent", "has %s; use a number above 0 and up to %d, with at most two decimal places", percent, most)
		}
		t.basisPoints = append(t.basisPoints, points)
	}
	return nil
}

// parseNumbers returns the numbers in ascending order.
func parseNumbers(pointer string, texts []string) (numbers []number, err error) {
	for _, text := range texts {
		amount, ok := eval.ParseAmount([]byte(text))
		if !ok {
			return nil, invalid(pointer, "has %.100q; write a number without a unit or separators, such as 80 or 2.5", text)
		}
		at, isRepeated := slices.BinarySearchFunc(numbers, amount, number.Compare)
		if isRepeated {
			return nil, invalid(pointer, "has %s twice; remove one", amount)
		}
		numbers = slices.Insert(numbers, at, number{amount, amount.String()})
	}
	return numbers, nil
}

func parseOf(text string) (eval.Field, error) {
	if text == "" {
		return eval.Field{}, nil
	}
	field, err := eval.ParseField(text)
	switch {
	case err != nil:
		return field, invalid("/of", "%.100q: %v", text, err)
	case eval.IsNumeric(text):
		return field, invalid("/of", "must name a field, not a number; for a limit that is the same for everyone, use total")
	case field.Origin < eval.AtDottedPath || field.HasBrackets() || len(text) > oncelog.MaxNameBytes:
		return field, invalid("/of", "must name one field of the payload in up to %d bytes, such as quota", oncelog.MaxNameBytes)
	}
	return field, nil
}

func invalid(pointer, detail string, args ...any) error {
	fault := oncelog.FieldError{Pointer: pointer, Detail: fmt.Sprintf(detail, args...)}
	return &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "set of thresholds"}
}

// Status returns the thresholds as users see them. t may be nil.
func (t *Thresholds) Status() oncelog.Thresholds {
	if t == nil {
		return oncelog.Thresholds{}
	}
	return oncelog.Thresholds{
		Notices: t.Topic, Percent: textsOf(t.percent), Total: textsOf(t.total), Balance: textsOf(t.balance), Of: t.of,
	}
}

// HasNewRules reports whether the new rules for balances apply. t may be nil.
func (t *Thresholds) HasNewRules() bool { return t != nil && !t.Since.IsZero() }

func textsOf(numbers []number) (texts []string) {
	for _, n := range numbers {
		texts = append(texts, n.text)
	}
	return texts
}

// Encode returns thresholds as commands and the store have them: as JSON, or as nothing if there are none.
func Encode(t oncelog.Thresholds) []byte {
	if t.IsZero() {
		return nil
	}
	data, _ := json.Marshal(t) // texts always have an encoding
	return data
}

// Decode decodes what Encode returns.
func Decode(data []byte) (t oncelog.Thresholds, err error) {
	if len(data) > 0 {
		err = json.Unmarshal(data, &t)
	}
	return t, err
}

// The store keeps thresholds with the new rules behind a header, which JSON can't begin with:
//
//	0  u8   always 2
//	1  i64  [Thresholds.Since] in nanoseconds since 1970, in big endian
//	9       the result of [Encode]
const (
	newRulesTag    = 2
	newRulesHeader = 9
)

// WithSince adds the header of the new rules to the result of [Encode].
func WithSince(data []byte, since time.Time) []byte {
	header := binary.BigEndian.AppendUint64([]byte{newRulesTag}, uint64(since.UnixNano()))
	return append(header, data...)
}

// CutSince reverses [WithSince]. Without a header, since is the zero time.
func CutSince(stored []byte) (data []byte, since time.Time) {
	if len(stored) < newRulesHeader || stored[0] != newRulesTag {
		return stored, since
	}
	return stored[newRulesHeader:], time.Unix(0, int64(binary.BigEndian.Uint64(stored[1:])))
}

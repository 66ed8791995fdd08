package meter

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// StoredBalance is a balance as the store divides it. The current allowances are in the group's row, so
// today's usage reads and writes one key, however long the group's history is. An allowance that has expired
// is archived under a key of its own, where late usage and refunds still find it.
type StoredBalance struct {
	Balance
	// Horizon is the latest expiry of an archived allowance, or the zero time.
	//
	// Invariant: an allowance is archived exactly if it expires at or before Horizon. So usage from Horizon
	// on needs no archived allowance.
	Horizon time.Time
	// Judged is the time at which thresholds with the new rules have last seen the balance, or the zero time.
	Judged time.Time
}

// hasJudged is added to the number of all allowances if Judged follows it. No group has that many.
const hasJudged = 1 << 10

// IsArchived reports whether an allowance with this period has a key of its own.
func (b *StoredBalance) IsArchived(p Period) bool { return !p.Expires.After(b.Horizon) }

// Archive archives the allowances that have expired by both times of a stored event. Its timestamp alone
// could be far in the future. Its processed_at alone would slow down the import of last year's events.
func (b *StoredBalance) Archive(timestamp, processedAt time.Time) {
	for i := range b.Allowances {
		a := &b.Allowances[i]
		if !a.hasExpiredBy(timestamp, processedAt) {
			return
		}
		if !b.IsArchived(a.Period) {
			b.Horizon = a.Expires
		}
	}
}

func (p Period) hasExpiredBy(timestamp, processedAt time.Time) bool {
	return !p.Expires.After(timestamp) && !p.Expires.After(processedAt)
}

// Split divides Allowances into the archived ones and those in the row.
func (b *StoredBalance) Split() (archived, current []Allowance) {
	n := 0
	for n < len(b.Allowances) && b.IsArchived(b.Allowances[n].Period) {
		n++
	}
	return b.Allowances[:n], b.Allowances[n:]
}

// AppendValue appends what precedes the [Row.AppendValue] in the value of a balance's row:
//
//	amount   credit
//	time     horizon
//	uvarint  the number of all allowances, plus 1024 if the next line is present
//	time     judged, unless it's the zero time
//	uvarint  the number of current allowances, each of which follows:
//	         time starts, time expires, amount granted, amount used, amount overage
//
// An amount is its shortest plain form, after its length as a u8. A time is two uvarints: the seconds since
// the year 1, and the nanoseconds.
func (b *StoredBalance) AppendValue(dst []byte) []byte {
	_, current := b.Split()
	dst = appendTime(b.Credit.AppendWithLength(dst), b.Horizon)
	if b.Judged.IsZero() {
		dst = binary.AppendUvarint(dst, uint64(b.Kept))
	} else {
		dst = appendTime(binary.AppendUvarint(dst, uint64(b.Kept+hasJudged)), b.Judged)
	}
	dst = binary.AppendUvarint(dst, uint64(len(current)))
	for i := range current {
		a := &current[i]
		dst = a.AppendValue(appendTime(appendTime(dst, a.Starts), a.Expires))
	}
	return dst
}

// ParseValue decodes what AppendValue appends, and returns the rest of the value. It reuses the memory of
// Allowances.
func (b *StoredBalance) ParseValue(value []byte) (rest []byte, err error) {
	d := valueDecoder{rest: value}
	b.Credit = d.amount()
	b.Horizon = d.time()
	b.Kept = int(d.uvarint())
	b.Judged = time.Time{}
	if b.Kept >= hasJudged {
		b.Kept -= hasJudged
		b.Judged = d.time()
	}
	b.Allowances = b.Allowances[:0]
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		b.Allowances = append(b.Allowances, Allowance{Period{d.time(), d.time()}, d.amount(), d.amount(), d.amount()})
	}
	return d.rest, d.err
}

// PeriodBytes is the length of what [Period.AppendKey] appends.
const PeriodBytes = 2 * (8 + 4)

// AppendKey appends what follows the row's key in the key of an archived allowance: Expires and then Starts,
// each as the seconds since the year 1 in a u64, and the nanoseconds in a u32. So keys sort like periods.
func (p Period) AppendKey(dst []byte) []byte {
	for _, t := range [...]time.Time{p.Expires, p.Starts} {
		dst = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(dst, secondsOf(t)), uint32(t.Nanosecond()))
	}
	return dst
}

// AppendValue appends the value of an archived allowance: the amounts granted, used and overage.
func (a *Allowance) AppendValue(dst []byte) []byte {
	dst = a.Granted.AppendWithLength(dst)
	dst = a.Used.AppendWithLength(dst)
	return a.Overage.AppendWithLength(dst)
}

// ParsePeriod decodes what [Period.AppendKey] appends.
func ParsePeriod(key []byte) (Period, error) {
	if len(key) != PeriodBytes {
		return Period{}, errBalance
	}
	parse := func(b []byte) time.Time {
		return timeOf(binary.BigEndian.Uint64(b), uint64(binary.BigEndian.Uint32(b[8:])))
	}
	return Period{parse(key[PeriodBytes/2:]), parse(key)}, nil
}

// ParseAllowance decodes an archived allowance from the period in its key, and its value.
func ParseAllowance(period, value []byte) (Allowance, error) {
	p, err := ParsePeriod(period)
	if err != nil {
		return Allowance{}, err
	}
	d := valueDecoder{rest: value}
	a := Allowance{p, d.amount(), d.amount(), d.amount()}
	return a, d.err
}

// unixEpoch is the number of seconds from the year 1 to 1970. Unlike timestamps, periods aren't in
// nanoseconds since 1970, which end in 2262: people write 9999-12-31 for a pack without an end.
const unixEpoch = 62_135_596_800

func secondsOf(t time.Time) uint64 { return uint64(t.Unix() + unixEpoch) }

func timeOf(seconds, nanos uint64) time.Time {
	return time.Unix(int64(seconds)-unixEpoch, int64(nanos)).UTC()
}

func appendTime(dst []byte, t time.Time) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, secondsOf(t)), uint64(t.Nanosecond()))
}

var errBalance = fmt.Errorf("%w: a balance can't be decoded", oncelog.ErrCorrupt)

// valueDecoder reads one part of a value after the other. After an error, its results mean nothing.
type valueDecoder struct {
	rest []byte
	err  error
}

func (d *valueDecoder) uvarint() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.err = errBalance
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *valueDecoder) time() time.Time { return timeOf(d.uvarint(), d.uvarint()) }

func (d *valueDecoder) amount() eval.Amount {
	amount, rest, ok := eval.CutSum(d.rest)
	if !ok {
		d.err = errBalance
		return zero
	}
	d.rest = rest
	return amount
}

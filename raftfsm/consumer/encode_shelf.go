package consumer

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// This file has the encodings that came with shelves.

// Postpones reports whether an ack puts events on a shelf.
func (a *Ack) Postpones() bool {
	return len(a.Postponed) > 0 || slices.ContainsFunc(a.Steps, func(s Step) bool { return s.Until != 0 })
}

// appendPostponements appends what follows the steps of an ack that postpones.
func (a *Ack) appendPostponements(dst []byte) []byte {
	for _, s := range a.Steps {
		dst = binary.AppendUvarint(dst, s.Until)
	}
	dst = binary.AppendUvarint(dst, uint64(len(a.Postponed)))
	for _, p := range a.Postponed {
		dst = appendText(appendPostponed(dst, p.Postponed), p.Refusal)
	}
	return dst
}

func (r *reader) postponements(a *Ack) {
	for i := range a.Steps {
		a.Steps[i].Until = r.number()
	}
	a.Postponed = list(r, maxPostponed, func() Postponement { return Postponement{r.postponed(), r.text(maxReasonBytes)} })
}

func appendPostponed(dst []byte, p Postponed) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(dst, p.Until), p.ID), p.Attempts)
}

func (r *reader) postponed() Postponed { return Postponed{Place{r.number(), r.number()}, r.number()} }

// Encode returns what [DecodeWake] decodes.
func (w *Wake) Encode() []byte {
	dst := binary.AppendUvarint(binary.AppendUvarint(appendText(nil, w.Name), w.Version), uint64(len(w.Events)))
	for _, p := range w.Events {
		dst = appendPostponed(dst, p)
	}
	return appendBool(dst, w.AreFirst)
}

// DecodeWake decodes a [Wake].
func DecodeWake(data []byte) (Wake, error) {
	r := reader{data: data}
	w := Wake{Name: r.name(), Version: r.number(), Events: list(&r, MaxWoken, r.postponed), AreFirst: r.bool()}
	return w, r.end()
}

// Encode returns what [DecodeClear] decodes.
func (c *Clear) Encode() []byte {
	dst := binary.AppendUvarint(appendText(nil, c.Name), uint64(len(c.Failures)))
	for _, f := range c.Failures {
		dst = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(dst, f.ID), f.Attempts), uint64(f.At))
	}
	return dst
}

// DecodeClear decodes a [Clear].
func DecodeClear(data []byte) (Clear, error) {
	r := reader{data: data}
	c := Clear{Name: r.name()}
	c.Failures = list(&r, MaxCleared, func() Failure { return Failure{r.number(), r.number(), int64(r.number())} })
	return c, r.end()
}

// numberedFields returns the fields at the end of a consumer's encoding, each of which follows its index there. A new
// field goes at the end of this list, and needs no new version of the encoding, because fields with 0 are left out.
func (c *Consumer) numberedFields() []*uint64 {
	s := &c.Shelf
	return []*uint64{&s.Version, &s.Floor.Until, &s.Floor.ID, &s.Lowest.Until, &s.Lowest.ID}
}

func (c *Consumer) appendNumberedFields(dst []byte) []byte {
	for number, field := range c.numberedFields() {
		if *field != 0 {
			dst = binary.AppendUvarint(append(dst, byte(number)), *field)
		}
	}
	return dst
}

func (r *reader) numberedFields(c *Consumer) {
	fields := c.numberedFields()
	for r.more() {
		number := int(r.byte())
		if number >= len(fields) {
			r.fail(fmt.Errorf("field %d, which this program doesn't know", number))
			return
		}
		*fields[number] = r.number()
	}
}

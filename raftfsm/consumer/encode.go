package consumer

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// Numbers are encoded as uvarints, see package encoding/binary. A text is its length followed by
// its bytes, and a list is its length followed by its elements. Fields are in the order in which
// the types below declare them.

// Put creates a consumer, or changes the settings that aren't zero. Whole only applies to a new
// consumer.
//
// A new consumer without a limit of attempts gets the limit 5, or none if Tracks is set. Versions
// that don't know Tracks stop at an entry with it. Settings.Where implies Tracks.
type Put struct {
	Name     string
	Settings oncelog.ConsumerSettings
	Whole    uint64
	Tracks   bool
}

// Delete removes a consumer, or one of its dead letters if Letter is not 0.
type Delete struct {
	Name   string
	Letter uint64
}

// Take claims lanes for a worker, see [Plan].
type Take struct {
	Name, Member string
	// Selection is the consumer's [SelectionOf] when the plan was made. If the consumer has other
	// events or lanes by now, the node has to make another plan.
	Selection uint64
	// Through is the position of the last event that the plan has looked at.
	Through uint64
	// Alone means that the plan is only for the event at Through.
	Alone bool
	// Lanes have events for the worker. Idle lanes have none up to Through.
	Lanes, Idle []SeenLane
	// Redeliveries contains the events of a claim without lanes: events that were set aside or,
	// with Dead, dead letters. Gone contains events that were set aside and can't be delivered
	// anymore. Versions that don't know these fields stop at an entry with one of them.
	Redeliveries []Redelivery
	Gone         []uint64
	Dead         bool
	// Held is empty, or has the lane of each redelivery. The claim then only gets an event together with its lane.
	Held []uint8
}

// NeedsShelves reports whether t uses what came with shelves.
func (t *Take) NeedsShelves() bool {
	return len(t.Held) > 0 || max(len(t.Redeliveries), len(t.Gone)) > MaxRedeliveries
}

// redelivers reports whether t has fields that earlier versions don't know.
func (t *Take) redelivers() bool { return len(t.Redeliveries)+len(t.Gone) > 0 }

// SeenLane is a lane and the value of Done that the plan was based on.
type SeenLane struct {
	Lane uint8
	Done uint64
}

// Ack reports a worker's progress.
type Ack struct {
	Name  string
	Claim uint64
	// Sum is a hash of the worker's request.
	Sum uint64
	// All means that all events except those in Steps are done. Release ends the claim.
	All, Release bool
	Steps        []Step
	// Postponed has those of the events that the steps settle that aren't done, but wait for a date.
	Postponed []Postponement
}

// Step describes the progress of one lane.
type Step struct {
	Lane uint8
	// Seen is the lane's previous Done. For a separate event, it's 0 or [HeldLane].
	Seen, Done uint64
	// Failed is the first event after Done if that event has failed, and 0 otherwise.
	Failed uint64
	Reason string
	GiveUp bool
	// Pause is the time until the next attempt in milliseconds. Without HasPause, it grows with
	// each failure.
	HasPause bool
	Pause    uint64
	// Aside sets the event aside without waiting for more attempts, if the consumer allows that. It needs HasPause.
	Aside bool
	// Until, unless it's 0, lets the event wait on the shelf instead. It's in milliseconds since 1970.
	Until uint64
}

// Seek moves a consumer to the position after the event After.
type Seek struct {
	Name         string
	After, Whole uint64
}

// trueAndMore extends a boolean that earlier versions have. In a [Put], a delay follows. In a [Step], it means Aside,
// and in a [Trouble], WasDead.
const trueAndMore = 2

// wasPostponed extends trueAndMore in a [Trouble].
const wasPostponed = 3

// Encode returns what [DecodePut] decodes.
func (p *Put) Encode() []byte {
	dst := binary.AppendUvarint(appendSettings(appendText(nil, p.Name), &p.Settings), p.Whole)
	switch {
	case p.Settings.Delay != 0:
		dst = appendDelay(append(dst, trueAndMore), p.Settings.Delay)
	case p.IsNew():
		dst = append(dst, 1)
	}
	if p.Settings.Where != nil {
		dst = appendTexts(dst, p.Settings.Where)
	}
	return dst
}

// IsNew reports whether earlier versions stop at an entry with p.
func (p *Put) IsNew() bool { return p.Tracks || p.Settings.Where != nil || p.Settings.Delay != 0 }

// IsNew reports whether earlier versions stop at an entry with t.
func (t *Take) IsNew() bool { return t.redelivers() }

// DecodePut decodes a [Put].
func DecodePut(data []byte) (p Put, err error) {
	r := reader{data: data}
	p.Name = r.name()
	p.Settings = r.settings()
	p.Whole = r.number()
	if r.more() {
		flag := r.atMost(trueAndMore)
		p.Tracks = flag > 0
		if flag == trueAndMore {
			p.Settings.Delay = cmp.Or(r.delay(), oncelog.NoDelay)
		}
	}
	if p.Tracks && r.more() {
		p.Settings.Where = append([]string{}, r.conditions()...) // an empty list removes the conditions
	}
	return p, r.end()
}

// Encode returns what [DecodeDelete] decodes.
func (d *Delete) Encode() []byte {
	return binary.AppendUvarint(appendText(nil, d.Name), d.Letter)
}

// DecodeDelete decodes a [Delete].
func DecodeDelete(data []byte) (d Delete, err error) {
	r := reader{data: data}
	d.Name = r.name()
	d.Letter = r.number()
	return d, r.end()
}

// Encode returns what [DecodeSeek] decodes.
func (s *Seek) Encode() []byte {
	return binary.AppendUvarint(binary.AppendUvarint(appendText(nil, s.Name), s.After), s.Whole)
}

// DecodeSeek decodes a [Seek].
func DecodeSeek(data []byte) (s Seek, err error) {
	r := reader{data: data}
	s.Name = r.name()
	s.After = r.number()
	s.Whole = r.number()
	return s, r.end()
}

// Encode returns what [DecodeTake] decodes.
func (t *Take) Encode() []byte {
	dst := binary.BigEndian.AppendUint64(appendText(appendText(nil, t.Name), t.Member), t.Selection)
	dst = appendBool(binary.AppendUvarint(dst, t.Through), t.Alone)
	for _, lanes := range [][]SeenLane{t.Lanes, t.Idle} {
		dst = binary.AppendUvarint(dst, uint64(len(lanes)))
		for _, l := range lanes {
			dst = binary.AppendUvarint(append(dst, l.Lane), l.Done)
		}
	}
	if t.redelivers() {
		dst = binary.AppendUvarint(appendRedeliveries(dst, t.Redeliveries), uint64(len(t.Gone)))
		for _, id := range t.Gone {
			dst = binary.AppendUvarint(dst, id)
		}
		dst = append(appendBool(dst, t.Dead), t.Held...)
	}
	return dst
}

func appendRedeliveries(dst []byte, redeliveries []Redelivery) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(redeliveries)))
	for _, p := range redeliveries {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, p.ID), p.Attempts)
	}
	return dst
}

// DecodeTake decodes a [Take].
func DecodeTake(data []byte) (t Take, err error) {
	r := reader{data: data}
	t.Name = r.name()
	t.Member = r.text(maxMemberBytes)
	t.Selection = r.fixed()
	t.Through = r.number()
	t.Alone = r.bool()
	seen := func() SeenLane { return SeenLane{r.byte(), r.number()} }
	t.Lanes = list(&r, maxLanes, seen)
	t.Idle = list(&r, maxLanes, seen)
	if r.more() {
		t.Redeliveries = r.redeliveries()
		t.Gone = list(&r, MaxWoken, r.number)
		t.Dead = r.bool()
	}
	if r.more() {
		t.Held = slices.Clone(r.take(uint64(len(t.Redeliveries))))
	}
	return t, r.end()
}

// Encode returns what [DecodeAck] decodes.
func (a *Ack) Encode() []byte {
	dst := binary.AppendUvarint(appendText(nil, a.Name), a.Claim)
	dst = binary.BigEndian.AppendUint64(dst, a.Sum)
	dst = appendBool(appendBool(dst, a.All), a.Release)
	dst = binary.AppendUvarint(dst, uint64(len(a.Steps)))
	for _, s := range a.Steps {
		dst = append(dst, s.Lane)
		for _, n := range []uint64{s.Seen, s.Done, s.Failed} {
			dst = binary.AppendUvarint(dst, n)
		}
		dst = appendBool(appendText(dst, s.Reason), s.GiveUp)
		dst = appendBool(dst, s.HasPause)
		if s.Aside {
			dst[len(dst)-1] = trueAndMore
		}
		dst = binary.AppendUvarint(dst, s.Pause)
	}
	if a.Postpones() {
		dst = a.appendPostponements(dst)
	}
	return dst
}

// DecodeAck decodes an [Ack].
func DecodeAck(data []byte) (a Ack, err error) {
	r := reader{data: data}
	a.Name = r.name()
	a.Claim = r.number()
	a.Sum = r.fixed()
	a.All = r.bool()
	a.Release = r.bool()
	a.Steps = list(&r, maxLanes, func() Step {
		s := Step{
			Lane: r.byte(), Seen: r.number(), Done: r.number(), Failed: r.number(), Reason: r.text(maxReasonBytes),
			GiveUp: r.bool(),
		}
		flag := r.atMost(trueAndMore)
		s.HasPause = flag > 0
		s.Aside = flag == trueAndMore
		s.Pause = r.number()
		return s
	})
	if r.more() {
		r.postponements(&a)
	}
	return a, r.end()
}

// An encoded consumer begins with its version. Version 2 added Tracks, and the Redeliveries and
// Dead of claims. Version 3 added the conditions, version 4 the delay and the pause, and version 5
// [Consumer.numberedFields].
const (
	firstVersion    = 1
	trackingVersion = 2
	filteredVersion = 3
	delayedVersion  = 4
	numberedVersion = 5
)

// Encode returns the consumer in the store's format, without its dead letters and failing events.
func (c *Consumer) Encode() []byte {
	version := byte(firstVersion)
	if c.Tracks {
		version = trackingVersion
	}
	if len(c.Settings.Where) > 0 {
		version = filteredVersion
	}
	if c.Settings.Delay > 0 || c.IsPaused() {
		version = delayedVersion
	}
	if c.HasShelf() {
		version = numberedVersion
	}
	dst := binary.AppendUvarint(appendSettings(appendText([]byte{version}, c.Name), &c.Settings), c.Whole)
	for _, l := range c.Lanes {
		for _, n := range []uint64{l.Done, l.Claim, l.Suspect, l.Fails, l.Wait} {
			dst = binary.AppendUvarint(dst, n)
		}
	}
	dst = binary.AppendUvarint(dst, uint64(len(c.Claims)))
	for _, k := range c.Claims {
		dst = appendText(binary.AppendUvarint(dst, k.Number), k.Member)
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, k.Until), k.Through)
		dst = binary.BigEndian.AppendUint64(appendBool(dst, k.Alone), k.Selection)
		if c.Tracks {
			dst = appendBool(appendRedeliveries(dst, k.Redeliveries), k.Dead)
		}
	}
	dst = binary.AppendUvarint(dst, uint64(len(c.Ended)))
	for _, e := range c.Ended {
		dst = binary.BigEndian.AppendUint64(binary.AppendUvarint(dst, e.Claim), e.Sum)
	}
	if version >= delayedVersion {
		dst = appendDelay(appendTexts(dst, c.Settings.Where), c.Settings.Delay)
		return c.appendNumberedFields(binary.AppendUvarint(dst, uint64(c.PausedAt)))
	}
	return appendConditions(dst, &c.Settings)
}

// decodeConsumer decodes what Encode returns. The store keeps dead letters and failing events
// separately.
func decodeConsumer(data []byte) (*Consumer, error) {
	r := reader{data: data}
	version := r.byte()
	if version < firstVersion || version > numberedVersion {
		return nil, fmt.Errorf("version %d; this program knows the versions up to %d", version, numberedVersion)
	}
	c := &Consumer{Name: r.name(), Settings: r.settings(), Whole: r.number(), Tracks: version >= trackingVersion}
	c.Lanes = make([]Lane, c.Settings.Lanes)
	for i := range c.Lanes {
		c.Lanes[i] = Lane{Done: r.number(), Claim: r.number(), Suspect: r.number(), Fails: r.number(), Wait: r.number()}
	}
	c.Claims = list(&r, maxLanes+MaxRedeliveryClaims, func() Claim {
		k := Claim{
			Number: r.number(), Member: r.text(maxMemberBytes), Until: r.number(),
			Through: r.number(), Alone: r.bool(), Selection: r.fixed(),
		}
		if c.Tracks {
			k.Redeliveries = r.redeliveries()
			k.Dead = r.bool()
		}
		return k
	})
	c.Ended = list(&r, endedClaims, func() Ended { return Ended{r.number(), r.fixed()} })
	if version >= filteredVersion {
		c.Settings.Where = r.conditions()
	}
	if version >= delayedVersion {
		c.Settings.Delay = r.delay()
		c.PausedAt = int64(r.number())
	}
	if version == numberedVersion {
		r.numberedFields(c)
	}
	return c, r.end()
}

// EncodeClock returns the tick and the last claim, which all consumers share, in the store's
// format.
func (s State) EncodeClock() []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, s.Tick), s.LastClaim)
}

// Encode returns the store's format of a dead letter.
func (l *Letter) Encode() []byte {
	return binary.AppendUvarint(appendText(binary.AppendUvarint(nil, l.Attempts), l.Reason), uint64(l.GivenUpAt))
}

// DecodeLetter decodes what [Letter.Encode] returns.
func DecodeLetter(consumer string, id uint64, data []byte) (Letter, error) {
	r := reader{data: data}
	l := Letter{
		Consumer: consumer, ID: id, Attempts: r.number(), Reason: r.text(maxReasonBytes), GivenUpAt: int64(r.number()),
	}
	return l, r.end()
}

// Encode returns the store's format of a failing event.
func (t *Trouble) Encode() []byte {
	dst := appendBool([]byte{t.Lane}, t.Aside)
	if t.WasDead {
		dst[len(dst)-1] = trueAndMore
	}
	if t.WasPostponed {
		dst[len(dst)-1] = wasPostponed
	}
	dst = appendBool(binary.AppendUvarint(binary.AppendUvarint(dst, t.Attempts), t.Wait), t.Suspect)
	return binary.AppendUvarint(appendText(dst, t.Reason), uint64(t.At))
}

// DecodeTrouble decodes what [Trouble.Encode] returns.
func DecodeTrouble(consumer string, id uint64, data []byte) (Trouble, error) {
	r := reader{data: data}
	lane, flag := r.byte(), r.atMost(wasPostponed)
	f := Failing{
		ID: id, Lane: lane, Aside: flag > 0, WasDead: flag >= trueAndMore, WasPostponed: flag == wasPostponed,
		Attempts: r.number(), Wait: r.number(), Suspect: r.bool(),
	}
	t := Trouble{Consumer: consumer, Failing: f, Reason: r.text(maxReasonBytes), At: int64(r.number())}
	return t, r.end()
}

// Stored is the state as the store keeps it: the clock and each consumer, and for each consumer's
// name its dead letters and failing events.
type Stored struct {
	Clock     []byte
	Consumers [][]byte
	Dead      map[string][]uint64
	Failing   map[string][]Failing
}

// Load decodes the stored state.
func Load(from *Stored) (s State, err error) {
	if from.Clock != nil {
		r := reader{data: from.Clock}
		s.Tick = r.number()
		s.LastClaim = r.number()
		if err := r.end(); err != nil {
			return s, err
		}
	}
	for _, data := range from.Consumers {
		c, err := decodeConsumer(data)
		if err != nil {
			return s, err
		}
		c.Dead = slices.Sorted(slices.Values(from.Dead[c.Name]))
		c.Failing = slices.SortedFunc(slices.Values(from.Failing[c.Name]), func(a, b Failing) int {
			return cmp.Compare(a.ID, b.ID)
		})
		if slices.ContainsFunc(c.Failing, func(f Failing) bool { return int(f.Lane) >= len(c.Lanes) }) {
			return s, fmt.Errorf("the consumer %s has no lane for a failing event", c.Name)
		}
		s.all = append(s.all, c)
	}
	slices.SortFunc(s.all, func(a, b *Consumer) int { return strings.Compare(a.Name, b.Name) })
	return s, nil
}

// Pieces yields the data for the digest: the whole state, or nothing if nobody has ever created
// a consumer. Each consumer is a piece of its own, because all of them together can take 100 MB.
func (s State) Pieces() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if s.IsZero() || !yield(s.EncodeClock()) {
			return
		}
		for _, c := range s.all {
			if !yield(c.encodeWithFailures()) {
				return
			}
		}
	}
}

// AppendTo appends all of [State.Pieces].
func (s State) AppendTo(dst []byte) []byte {
	for piece := range s.Pieces() {
		dst = append(dst, piece...)
	}
	return dst
}

// encodeWithFailures adds the dead letters and the failing events to [Consumer.Encode].
func (c *Consumer) encodeWithFailures() []byte {
	dst := binary.AppendUvarint(c.Encode(), uint64(len(c.Dead)))
	for _, id := range c.Dead {
		dst = binary.AppendUvarint(dst, id)
	}
	for _, f := range c.Failing {
		dst = append(binary.AppendUvarint(dst, f.ID), (&Trouble{Failing: f}).Encode()...)
	}
	return dst
}

// noLimit represents [oncelog.NoLimit] in the log and in the store.
const noLimit = 101

// appendSettings appends the settings that all versions know.
func appendSettings(dst []byte, s *oncelog.ConsumerSettings) []byte {
	dst = appendText(appendText(appendTexts(dst, s.Topics), s.Source), s.Key)
	attempts := uint64(s.MaxAttempts)
	if s.MaxAttempts == oncelog.NoLimit {
		attempts = noLimit
	}
	for _, n := range []uint64{uint64(s.Lanes), s.After, uint64(s.Lease / time.Second), attempts} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// appendConditions appends nothing for a consumer without conditions, whose bytes must be the same in
// all versions.
func appendConditions(dst []byte, s *oncelog.ConsumerSettings) []byte {
	if len(s.Where) == 0 {
		return dst
	}
	return appendTexts(dst, s.Where)
}

func appendTexts(dst []byte, texts []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(texts)))
	for _, text := range texts {
		dst = appendText(dst, text)
	}
	return dst
}

func appendText(dst []byte, text string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

func appendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// reader decodes fields. After an error, all further fields are zero.
type reader struct {
	data []byte
	err  error
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
	r.data = nil
}

var errShort = errors.New("it ends too early")

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.data)) {
		r.fail(errShort)
		return make([]byte, min(n, 8)) // fixed and byte need that many bytes
	}
	taken := r.data[:n]
	r.data = r.data[n:]
	return taken
}

func (r *reader) byte() byte { return r.take(1)[0] }

func (r *reader) fixed() uint64 { return binary.BigEndian.Uint64(r.take(8)) }

func (r *reader) bool() bool {
	b := r.byte()
	if b > 1 {
		r.fail(fmt.Errorf("%d is neither 0 nor 1", b))
	}
	return b == 1
}

func (r *reader) number() uint64 {
	n, size := binary.Uvarint(r.data)
	if size <= 0 {
		r.fail(errShort)
		return 0
	}
	r.data = r.data[size:]
	return n
}

func (r *reader) atMost(limit uint64) uint64 {
	n := r.number()
	if n > limit {
		r.fail(fmt.Errorf("%d, which may be %d at most", n, limit))
		return 0
	}
	return n
}

func (r *reader) text(limit int) string { return string(r.take(r.atMost(uint64(limit)))) }

func (r *reader) name() string { return r.text(maxNameBytes) }

func (r *reader) settings() oncelog.ConsumerSettings {
	s := oncelog.ConsumerSettings{
		Topics: list(r, maxTopics, func() string { return r.text(maxTextBytes) }),
		Source: r.text(maxTextBytes), Key: r.text(maxTextBytes),
		Lanes: int(r.atMost(maxLanes)), After: r.number(),
		Lease:       time.Duration(r.atMost(uint64(maxLease/time.Second))) * time.Second,
		MaxAttempts: int(r.atMost(noLimit)),
	}
	if s.MaxAttempts == noLimit {
		s.MaxAttempts = oncelog.NoLimit
	}
	return s
}

func (r *reader) conditions() []string {
	return list(r, maxConditions, func() string { return r.text(maxConditionBytes) })
}

// list reads a list. It returns nil if the list is empty.
func list[T any](r *reader, limit int, element func() T) (all []T) {
	for range r.atMost(uint64(limit)) {
		if r.err != nil {
			return nil
		}
		all = append(all, element())
	}
	return all
}

// more reports whether the data continues with fields that only newer versions write.
func (r *reader) more() bool { return r.err == nil && len(r.data) > 0 }

func (r *reader) redeliveries() []Redelivery {
	return list(r, MaxWoken, func() Redelivery { return Redelivery{r.number(), r.number()} })
}

// end returns the first error, or an error if there is data left.
func (r *reader) end() error {
	if r.err == nil && len(r.data) > 0 {
		return fmt.Errorf("%d bytes too many", len(r.data))
	}
	return r.err
}

func appendDelay(dst []byte, delay time.Duration) []byte {
	return binary.AppendUvarint(dst, uint64(max(delay, 0)/time.Second))
}

func (r *reader) delay() time.Duration {
	return time.Duration(r.atMost(uint64(maxDelay/time.Second))) * time.Second
}

// Pause pauses or resumes a consumer.
type Pause struct {
	Name   string
	Resume bool
}

// Encode returns what [DecodePause] decodes.
func (p *Pause) Encode() []byte { return appendBool(appendText(nil, p.Name), p.Resume) }

// DecodePause decodes a [Pause].
func DecodePause(data []byte) (Pause, error) {
	r := reader{data: data}
	p := Pause{Name: r.name(), Resume: r.bool()}
	return p, r.end()
}

// Retry gives dead letters back to the workers: all of them if IDs is empty.
type Retry struct {
	Name string
	IDs  []uint64
}

// Encode returns what [DecodeRetry] decodes.
func (t *Retry) Encode() []byte {
	dst := binary.AppendUvarint(appendText(nil, t.Name), uint64(len(t.IDs)))
	for _, id := range t.IDs {
		dst = binary.AppendUvarint(dst, id)
	}
	return dst
}

// DecodeRetry decodes a [Retry].
func DecodeRetry(data []byte) (t Retry, err error) {
	r := reader{data: data}
	t.Name = r.name()
	t.IDs = list(&r, maxDeadLetters, r.number)
	return t, r.end()
}

package node

import (
	"errors"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// One node gets random meters and events, and then refunds them. Another node goes through the same steps, but never gets
// the refunded events. All sums must agree.
func TestRefundedEventsAreAsIfNeverStored(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	testenv.Slow(t)
	const seedsPerNode = oncelog.MaxMeters / metersPerStory
	outcomes := make(map[string]int)
	for round := range testenv.Cases(9) {
		inBubble(t, func(t *testing.T) {
			refunding, spared := startReady(t, testNode(t, "alone")), startReady(t, testNode(t, "other"))
			for i := range seedsPerNode {
				seed := uint64(round*seedsPerNode + i)
				first, second := newRefundStory(t, refunding, seed), newRefundStory(t, spared, seed)
				first.tell(nil)
				second.tell(first.refundSome(outcomes))
				require.Equal(t, second.sums(), first.sums(), "seed %d: %+v", seed, first.meters)
			}
		})
	}
	t.Log(outcomes)
	require.Greater(t, outcomes["refunded"], outcomes["impossible"])
}

const metersPerStory = 3

// refundStory is what happens to a node for one seed. Each seed has its own topics.
type refundStory struct {
	t      *testing.T
	n      *Node
	seed   uint64
	random *rand.Rand
	meters []oncelog.Meter
	events []oncelog.Key
	// forgetful names the meter that has forgotten a customer after the last event, or is "".
	forgetful string
}

func newRefundStory(t *testing.T, n *Node, seed uint64) *refundStory {
	return &refundStory{t: t, n: n, seed: seed, random: rand.New(rand.NewPCG(seed, 0))}
}

func (s *refundStory) topic(name string) string { return fmt.Sprint(s.seed, ".", name) }

func (s *refundStory) oneOf(texts ...string) string { return texts[s.random.IntN(len(texts))] }

// upTo returns a list that is never nil.
func (s *refundStory) upTo(most int, texts ...string) []string {
	s.random.Shuffle(len(texts), func(i, j int) { texts[i], texts[j] = texts[j], texts[i] })
	return texts[:s.random.IntN(most+1)]
}

// tell goes through all steps, but leaves out some events.
func (s *refundStory) tell(without []oncelog.Key) {
	const steps = 30
	// A node would take a field that the first few events lack for a misspelling of another one.
	const allFields = `{"customer":"zed","status":200,"usd":1,"tokens":1,"cost":1,"ms":1,"free":true,"tags":["a"],` +
		`"data":{"plan":"pro","usd":1,"cost":1}}`
	for _, topic := range []string{"usage", "batch"} {
		_, err := s.n.Publish(s.t.Context(), oncelog.Event{
			Topic: s.topic(topic), EventID: "all", Source: "api", Timestamp: endOfMarch, Payload: []byte(allFields),
		})
		require.NoError(s.t, err)
	}
	s.createMeter()
	for i := range steps {
		m := s.meters[s.random.IntN(len(s.meters))]
		switch step := s.random.IntN(20); {
		case step < 2 && len(s.meters) < metersPerStory:
			s.createMeter()
		case step == 2:
			change := oncelog.MeterChange{Where: s.conditions(), Aliases: s.aliases(m.Sum), Topics: []string{s.topic("*")}}
			_, err := s.n.local().ChangeMeter(s.t.Context(), m.Name, change)
			require.NoError(s.t, err)
		case slices.Contains(m.By, "customer") && step == 3 && m.IsBalance():
			s.forget(m.Name)
		case slices.Contains(m.By, "customer") && i == steps-1:
			s.forget(m.Name)
			s.forgetful = m.Name
		default:
			if e := s.newEvent(); !slices.Contains(without, e.Key()) {
				_, err := s.n.publishWebhook(s.t.Context(), e)
				require.NoError(s.t, err)
			}
		}
	}
}

func (s *refundStory) forget(meter string) {
	_, err := s.n.local().ForgetRows(s.t.Context(), meter, []string{"customer=acme"})
	require.NoError(s.t, err)
}

func (s *refundStory) conditions() []string {
	return s.upTo(2, "status=200", "status!=500", "status<500", "!free", "customer", "data", "data.plan=pro", "data.plan!=pro",
		"tags[]=a", "tags[1]!=b", "items[].sku=x", "source=api", "usd>0", "usd!=5", "topic!="+s.topic("batch"))
}

func (s *refundStory) aliases(sum string) []string { return s.upTo(2, sum+"=cost", sum+"=data.cost") }

func (s *refundStory) createMeter() {
	m := oncelog.Meter{
		Name:   fmt.Sprint("m", s.seed, "-", len(s.meters)),
		Topics: []string{s.topic("refund"), s.topic(s.oneOf("usage", "usage", "batch", "*"))},
		Sum:    s.oneOf("usd", "usd", "tokens", "data.usd", "/payload/items/1/usd"),
		By:     s.upTo(3, "customer", "data.plan", "source", "tags", s.oneOf("status", "/payload/items/0/sku", "/payload/data/plan", "cost")),
		Where:  s.conditions(),
	}
	m.Aliases = s.aliases(m.Sum)
	if s.random.IntN(2) == 0 {
		m.Grants = "grant." + m.Name
	} else {
		m.Window = s.oneOf("", "hour", "day")
		m.Also = oncelog.MeterFunctions{Sum: s.upTo(2, "ms", "data.cost"), Max: s.upTo(1, "ms")}
	}
	_, _, err := s.n.meters.CreateMeter(s.t.Context(), m)
	require.NoError(s.t, err)
	awaitMeter(s.t, s.n, m.Name)
	s.meters = append(s.meters, m)
}

// object returns most of the members, in any order, and a prompt that no refund may contain.
func (s *refundStory) object(members ...string) string {
	leftOut := len(s.upTo(len(members)/2, members...))
	return "{" + strings.Join(append(members[leftOut:], `"prompt":"private"`), ",") + "}"
}

func (s *refundStory) newEvent() oncelog.Event {
	amount := func(name string) string {
		return `"` + name + `":` + s.oneOf("5", "5", "7", "12", `"0.10"`, "2.5e3", "1e-30", "0", "-3", "null", `"free"`)
	}
	item := func() string { return s.object(`"sku":`+s.oneOf(`"x"`, `"y"`), amount("usd")) }
	e := oncelog.Event{
		Topic: s.topic(s.oneOf("usage", "usage", "batch")), EventID: fmt.Sprint(len(s.events)), Source: s.oneOf("api", "api", "job"),
		Timestamp: time.Date(2026, 3, 1, s.random.IntN(48), 0, 0, 0, time.UTC),
		Payload: []byte(s.object(
			`"customer":`+s.oneOf(`"acme"`, `"\u0061cme"`, `"bolt"`, "7.0", "null"), `"status":`+s.oneOf("200", "200", "500"),
			amount("usd"), amount("tokens"), amount(s.oneOf("cost", "ms")), s.oneOf(`"free":true`, `"data.plan":"pro"`, amount("data.usd")),
			`"data":`+s.object(`"plan":`+s.oneOf(`"pro"`, `"basic"`), amount("usd"), amount("cost")),
			`"tags":`+s.oneOf(`["a"]`, `["a","b"]`, `["b","a"]`, "[]"), `"items":[`+item()+","+item()+"]")),
	}
	s.events = append(s.events, e.Key())
	return e
}

// refundSome returns the events that should no longer be in any sum. It checks the receipts against the meters' totals.
func (s *refundStory) refundSome(outcomes map[string]int) (undone []oncelog.Key) {
	ctx, left := s.t.Context(), s.totals()
	for _, i := range s.random.Perm(len(s.events))[:len(s.events)*3/4] {
		r, last := oncelog.Refund{Key: s.events[i], To: s.topic("refund")}, s.n.group.Store.LastID()
		receipt, err := s.n.local().Refund(ctx, r)
		switch {
		case err == nil:
			outcomes["refunded"]++
			undone = append(undone, r.Key)
			last++
			s.checkStored(r, receipt)
		case errors.Is(err, oncelog.ErrNoCharge):
			outcomes["free"]++
			undone = append(undone, r.Key)
		case errors.Is(err, oncelog.ErrNegativeCharge):
			outcomes["negative"]++
		default:
			outcomes["impossible"]++
			require.ErrorIs(s.t, err, oncelog.ErrInvalid, "seed %d", s.seed)
			require.Regexp(s.t, `the meter m\d|no meter`, err.Error(), "seed %d", s.seed)
		}
		require.Equal(s.t, last, s.n.group.Store.LastID(), "seed %d", s.seed)
		for name, amount := range receipt.Amounts {
			left[name].Sub(left[name], s.number(amount))
		}
	}
	require.Equal(s.t, fmt.Sprint(left), fmt.Sprint(s.totals()), "seed %d", s.seed)
	return undone
}

func (s *refundStory) checkStored(r oncelog.Refund, receipt oncelog.RefundReceipt) {
	require.Empty(s.t, receipt.Warnings, "seed %d", s.seed)
	refund, err := s.n.local().Event(s.t.Context(), receipt.ID)
	require.NoError(s.t, err)
	require.NotContains(s.t, string(refund.Payload), "private", "seed %d", s.seed)
	again, err := s.n.local().Refund(s.t.Context(), r)
	require.NoError(s.t, err)
	receipt.Status = oncelog.Duplicate
	require.Equal(s.t, receipt, again, "seed %d", s.seed)
	// A refund can't see that a forgotten customer has returned to a plain meter, even through another product's refund.
	if s.forgetful != "" {
		s.forget(s.forgetful)
	}
}

func (s *refundStory) number(text string) *big.Rat {
	n, ok := new(big.Rat).SetString(text)
	require.True(s.t, ok, text)
	return n
}

func (s *refundStory) rows(name string) []oncelog.Row {
	totals, err := s.n.local().MeterTotals(s.t.Context(), name, oncelog.MeterQuery{Also: true}, oncelog.Linearizable)
	require.NoError(s.t, err)
	return totals.Rows
}

// totals returns each meter's own sum over all rows.
func (s *refundStory) totals() map[string]*big.Rat {
	all := make(map[string]*big.Rat)
	for _, m := range s.meters {
		total := new(big.Rat)
		for _, row := range s.rows(m.Name) {
			total.Add(total, s.number(row.Values[0].Text))
		}
		all[m.Name] = total
	}
	return all
}

// sums describes each sum of each row, unless it's 0.
func (s *refundStory) sums() (all []string) {
	for _, m := range s.meters {
		for _, row := range s.rows(m.Name) {
			for i, sum := range row.Values[:1+len(m.Also.Sum)] {
				if sum.Text != "0" {
					all = append(all, fmt.Sprintln(m.Name, row.Window, row.By, i, sum.Text))
				}
			}
		}
	}
	return all
}

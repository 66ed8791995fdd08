package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// In the race, publishers request more tokens for a customer than its allowance has. Then they turn to
// the next customer. So whenever the leader is killed, an allowance is about to run out.
const (
	racers       = 8
	requestsEach = 3
	cost         = 70
	allowance    = 1000

	// raceName names the meter, its topic and its field.
	raceName = "tokens"
)

// Race is the result of the race for allowances.
type Race struct {
	// Customers is the number of allowances. Granted and Refused count the requests for them.
	Customers int64 `json:"customers"`
	Granted   int64 `json:"granted"`
	Refused   int64 `json:"refused"`
	// Overspent is the number of requests that were granted although they didn't fit, and
	// WrongRefusals the number of those that were refused although they did.
	Overspent     int64 `json:"overspent"`
	WrongRefusals int64 `json:"wrong_refusals"`
}

// addCustomer records how many of a customer's requests were granted.
func (r *Race) addCustomer(granted int64) {
	const fit = allowance / cost
	r.Customers++
	r.Granted += granted
	r.Refused += racers*requestsEach - granted
	r.Overspent += max(0, granted-fit)
	r.WrongRefusals += max(0, fit-granted)
}

func createMeter(ctx context.Context, log *client.Client) error {
	m := oncelog.Meter{Name: raceName, Topics: []string{raceName}, Sum: raceName, By: []string{"customer"}}
	if _, err := log.CreateMeter(ctx, m); err != nil {
		return err
	}
	_, err := log.AwaitMeter(ctx, raceName, nil)
	return err
}

// race spends allowances until over is closed. It finishes the last customer, so that the outcome of
// every request is known.
func (d *demonstration) race(ctx context.Context, over <-chan struct{}) (r Race, err error) {
	// A shared client would join the requests into one batch, in which nothing races.
	var clients [racers]*client.Client
	for i := range clients {
		if clients[i], err = d.Client(); err != nil {
			return r, err
		}
		defer clients[i].Close()
	}
	for {
		var group sync.WaitGroup
		var granted [racers]int64
		var failures [racers]error
		customer := fmt.Sprint("customer-", r.Customers+1)
		for i, log := range clients {
			group.Go(func() { granted[i], failures[i] = spend(ctx, log, customer, i) })
		}
		group.Wait()
		var all int64
		for i := range racers {
			if failures[i] != nil {
				return r, fmt.Errorf("racing for an allowance: %w", failures[i])
			}
			all += granted[i]
		}
		r.addCustomer(all)
		select {
		case <-over:
			return r, nil
		default:
		}
	}
}

// spend makes one racer's requests for a customer, and returns how many were granted.
func spend(ctx context.Context, log *client.Client, customer string, racer int) (granted int64, err error) {
	for request := range requestsEach {
		_, err := log.Publish(ctx, oncelog.Event{
			Topic: raceName, EventID: fmt.Sprintf("%s/%d/%d", customer, racer, request), Timestamp: time.Now(),
			Source: "demo", Payload: fmt.Appendf(nil, `{"customer":%q,%q:%d}`, customer, raceName, cost),
			Limits: oncelog.Limits{raceName: json.Number(strconv.Itoa(allowance))},
		})
		if err == nil {
			granted++
		} else if !errors.Is(err, oncelog.ErrOverLimit) {
			return granted, err
		}
	}
	return granted, nil
}

// checkRace adds checks to the verdict: the publishers got exactly what fits, and each node agrees.
func (d *demonstration) checkRace(ctx context.Context, v *loadgen.Verdict) {
	add := func(name string, ok bool, detail string) {
		v.Checks = append(v.Checks, loadgen.Check{Name: name, OK: ok, Detail: detail})
		v.OK = v.OK && ok
	}
	r := d.report.Race
	add("allowances", r.Overspent == 0 && r.WrongRefusals == 0,
		fmt.Sprintf("%d customers; %d requests granted that didn't fit, %d refused that did",
			r.Customers, r.Overspent, r.WrongRefusals))
	want := account{Stored: uint64(r.Granted), Metered: uint64(r.Granted), Refused: uint64(r.Refused)}
	for _, n := range d.Nodes() {
		if got, err := accountAt(ctx, n.Client()); err != nil {
			add(n.Name()+" meter", false, err.Error())
		} else {
			add(n.Name()+" meter", got == want, fmt.Sprintf(
				"%d stored, %d metered, %d refused; the publishers counted %d and %d",
				got.Stored, got.Metered, got.Refused, r.Granted, r.Refused))
		}
	}
}

// account is what a node knows about the race's requests.
type account struct{ Stored, Metered, Refused uint64 }

func accountAt(ctx context.Context, node *client.Client) (account, error) {
	scan := oncelog.Aggregation{Query: oncelog.Query{Topics: []string{raceName}}}
	stored, scanErr := node.Aggregate(ctx, scan, oncelog.Linearizable)
	metered, totalsErr := node.MeterTotals(ctx, raceName, oncelog.MeterQuery{}, oncelog.Linearizable)
	meter, meterErr := node.Meter(ctx, raceName, oncelog.Linearizable)
	return account{stored.Count, metered.Count, meter.Refused}, errors.Join(scanErr, totalsErr, meterErr)
}

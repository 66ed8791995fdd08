package loadgen

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// This file has the setup of a company that bills the usage of an API: a schema of ten fields, six columns and four meters.

const (
	usageTopic = "usage"
	// minUsageBytes leaves room for all fields of a payload.
	minUsageBytes = 220

	usageSchema = `{
	"type": "object", "additionalProperties": false,
	"required": ["customer", "model", "input", "output", "cost", "status"],
	"properties": {
		"customer": {"type": "string", "pattern": "^cus_[0-9]+$"},
		"model": {"enum": ["nano", "small", "medium", "large", "code", "vision", "speech", "embed"]},
		"input": {"type": "integer", "minimum": 0},
		"output": {"type": "integer", "minimum": 0},
		"cached": {"type": "integer", "minimum": 0},
		"cost": {"type": "number", "minimum": 0},
		"ms": {"type": "integer", "minimum": 0},
		"status": {"type": "integer", "minimum": 100, "maximum": 599},
		"stream": {"type": "boolean"},
		"note": {"type": "string", "minLength": 1}
	}
}`
)

var models = [...]string{"nano", "small", "medium", "large", "code", "vision", "speech", "embed"}

// UsageOf returns the workload with the usage of some customers as its events, for a log after [SetUpUsage]. They
// start now, because the meter of requests per minute would skip old events.
func (w Workload) UsageOf(customers int) Workload {
	w.Customers = customers
	w.Topics = []string{usageTopic}
	w.Start = time.Now().UTC()
	return w
}

// UsageColumns returns the fields of usage that the nodes should keep as columns.
func UsageColumns() []string {
	return []string{"customer", "model", "input", "output", "cost", "status"}
}

// SetUpUsage creates the schema and the meters for usage. It grants each customer an allowance and credit, which no
// workload uses up. Repeating it changes nothing.
func SetUpUsage(ctx context.Context, c *client.Client, customers int) error {
	if _, err := c.SetSchema(ctx, oncelog.Schema{Topic: usageTopic, Document: []byte(usageSchema)}); err != nil {
		return err
	}
	byCustomer := []string{"customer"}
	for _, m := range []oncelog.Meter{
		{
			Name: "bill", By: []string{"customer", "model"}, Window: "month",
			Sum: "cost", Also: oncelog.MeterFunctions{Sum: []string{"input", "output", "cached"}},
		},
		{Name: "requests", By: byCustomer, Window: "minute", Keep: "2h"},
		{Name: "allowance", By: byCustomer, Sum: "output", Grants: "allowance"},
		{Name: "wallet", By: byCustomer, Sum: "cost", Grants: "credit"},
	} {
		m.Topics = []string{usageTopic}
		if _, err := c.CreateMeter(ctx, m); err != nil {
			return err
		}
	}
	return grantToAll(ctx, c, customers)
}

func grantToAll(ctx context.Context, c *client.Client, customers int) error {
	grant := func(topic string, customer int, fields string) oncelog.Event {
		return oncelog.Event{
			Topic: topic, EventID: strconv.Itoa(customer), Timestamp: time.Now(), Source: "billing",
			Payload: fmt.Appendf(nil, `{"customer":"cus_%d",%s}`, customer, fields),
		}
	}
	const perRequest = 2000
	for first := 0; first < customers; first += perRequest {
		var grants []oncelog.Event
		for n := first; n < min(first+perRequest, customers); n++ {
			grants = append(grants,
				grant("allowance", n, `"output":1000000000,"starts":"2020-01-01T00:00:00Z","expires":"2100-01-01T00:00:00Z"`),
				grant("credit", n, `"cost":100000,"expires":"never"`))
		}
		if _, err := c.PublishBatch(ctx, grants); err != nil {
			return err
		}
	}
	return nil
}

// appendUsage is [catalogue.appendPayload] for usage. Each customer uses two of the models.
func (c *catalogue) appendUsage(b []byte, chance *rand.PCG) []byte {
	end := len(b) + c.w.PayloadBytes - len(`"}`)
	add := func(before string, n int) { b = strconv.AppendInt(append(b, before...), int64(n), 10) }
	customer := below(chance, c.w.Customers)
	add(`{"customer":"cus_`, customer)
	b = append(b, `","model":"`...)
	b = append(b, models[(customer+below(chance, 2))%len(models)]...)
	add(`","input":`, below(chance, 8000))
	add(`,"output":`, below(chance, 2000))
	add(`,"cached":`, below(chance, 1000))
	add(`,"cost":0.00`, 1000+below(chance, 9000))
	add(`,"ms":`, below(chance, 3000))
	b = append(b, `,"status":200,"stream":true,"note":"`...)
	b = appendWords(b, end, chance)
	return append(b, `"}`...)
}

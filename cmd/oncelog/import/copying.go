package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const (
	// batchBytes limits the JSON of a batch. A node keeps the order of events in a batch of this
	// size, so the ids in the log have the same order as in the table.
	batchBytes = 256 << 10
	// publishTimeout is how long the nodes may take for one batch. It is longer than an election.
	publishTimeout = time.Minute
	// progressInterval is the time between two lines of progress.
	progressInterval = 2 * time.Second
)

// copying is one run of the program.
type copying struct {
	options
	// publish stores a batch.
	publish func(context.Context, []oncelog.Event) ([]oncelog.Receipt, error)
	// messages receives the progress, and the rows that aren't events.
	messages io.Writer
	decoder  wire.Decoder

	// batch has the events that were read but not published. size is the length of their JSON, and
	// last is the id of the last row that was read.
	batch []oncelog.Event
	size  int
	last  int64

	// through is the id up to which all rows are settled: they are in the log, or were reported
	// because they aren't events.
	through int64
	// rows is how many rows the table has after options.after.
	rows                                   int64
	stored, duplicates, conflicts, refused int64
	// topics counts the rows in the log by their topic.
	topics map[string]uint64
	told   time.Time
}

func newCopying(o options, messages io.Writer) *copying {
	return &copying{
		options: o, publish: o.nodes.PublishBatch, messages: messages,
		last: o.after, through: o.after, topics: make(map[string]uint64), told: time.Now(),
	}
}

// run copies the table and compares the counts. If it fails early, the error shows where the next
// run can continue.
func (c *copying) run(ctx context.Context) error {
	// Without this, a wrong address would only be noticed after publishTimeout. It could also be
	// the address of the old system's API, which has the same port.
	if err := c.nodes.Ready(ctx); err != nil {
		return fmt.Errorf("--targets: no node of oncelog is ready: %w", err)
	}
	conn, err := c.database.Connect(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if err := begin(ctx, conn); err != nil {
		return err
	}
	name, _, err := c.table.Find(ctx, conn) // If it's missing, the next query fails.
	if err != nil {
		return err
	}
	table := name.Sanitize()
	var database string
	if database, c.rows, err = countRows(ctx, conn, table, c.after); err != nil {
		return fmt.Errorf("table %s: %w", table, err)
	}
	if c.rows == 0 {
		c.sayEmpty(database, table)
	}
	err = eachRow(ctx, conn, table, c.after, func(id int64, text []byte) error { return c.add(ctx, id, text) })
	if err == nil {
		err = c.flush(ctx)
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("stopped: %w", ctx.Err())
	}
	switch {
	case err == nil:
		return c.compare(ctx)
	case c.through == c.after:
		return err
	}
	return fmt.Errorf("%w\nevery row up to id %d is done: "+
		"continue with --after %d, or start from the beginning, which stores nothing twice", err, c.through, c.through)
}

// sayEmpty reports that there is nothing to copy. Otherwise, the wrong database would look like a
// success.
func (c *copying) sayEmpty(database, table string) {
	which := ""
	if c.after != fromStart {
		which = fmt.Sprintf(" after the id %d", c.after)
	}
	_, _ = fmt.Fprintf(c.messages, "nothing is copied: table %s of the database %q has no rows%s\n",
		table, database, which)
}

// add puts a row into the batch, and publishes the batch before it gets too large.
func (c *copying) add(ctx context.Context, id int64, text []byte) error {
	if len(c.batch) > 0 && c.size+len(text) > batchBytes {
		if err := c.flush(ctx); err != nil {
			return err
		}
	}
	event, err := decodeRow(&c.decoder, text)
	if err != nil {
		if c.strict {
			return errors.Join(c.flush(ctx), fmt.Errorf("row %d: %w", id, err))
		}
		c.refused++
		_, _ = fmt.Fprintf(c.messages, "row %d is left out: %v\n", id, err)
	} else {
		c.batch = append(c.batch, event)
		c.size += len(text)
	}
	c.last = id
	return nil
}

// flush publishes the batch. All rows that were read are then settled.
func (c *copying) flush(ctx context.Context) error {
	if len(c.batch) > 0 {
		ctx, cancel := context.WithTimeout(ctx, publishTimeout)
		defer cancel()
		receipts, err := c.publish(ctx, c.batch)
		if receipts == nil {
			return fmt.Errorf("rows up to id %d: %w", c.last, err)
		}
		for i := range receipts {
			c.count(&receipts[i])
		}
	}
	c.batch = c.batch[:0]
	c.size = 0
	c.through = c.last
	if time.Since(c.told) >= progressInterval {
		c.told = time.Now()
		_, _ = fmt.Fprintf(c.messages, "%d of %d rows, up to id %d\n", c.done(), c.rows, c.through)
	}
	return nil
}

func (c *copying) count(r *oncelog.Receipt) {
	c.topics[r.Topic]++
	if r.Status == oncelog.Stored {
		c.stored++
		return
	}
	c.duplicates++
	if r.Conflict {
		c.conflicts++
	}
}

// done returns how many rows are settled.
func (c *copying) done() int64 { return c.stored + c.duplicates + c.refused }

// compare compares the receipts with the count from PostgreSQL, and with the counts of the log. The
// log may have more events of a topic, from other publishers.
func (c *copying) compare(ctx context.Context) error {
	if c.done() != c.rows {
		return fmt.Errorf("the table has %d rows, but %d were read", c.rows, c.done())
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	stats, err := c.nodes.Stats(ctx, oncelog.Linearizable)
	if err != nil {
		return fmt.Errorf("compare the counts: %w", err)
	}
	inLog := make(map[string]uint64, len(stats.Topics))
	for _, t := range stats.Topics {
		inLog[t.Topic] = t.Count
	}
	for topic, rows := range c.topics {
		if inLog[topic] < rows {
			return fmt.Errorf("topic %q: %d rows were copied, but the log has %d events: "+
				"is (topic, event_id) unique in the table?", topic, rows, inLog[topic])
		}
	}
	if c.refused > 0 {
		return fmt.Errorf("%d rows are not events and were left out; they are named above", c.refused)
	}
	return nil
}

// report writes the counts, if there are any.
func (c *copying) report(out io.Writer) {
	if c.rows == 0 {
		return
	}
	_, _ = fmt.Fprintf(out, `rows in the table   %9d
stored              %9d
in the log already  %9d, %d of them with another payload
left out            %9d
`, c.rows, c.stored, c.duplicates, c.conflicts, c.refused)
}

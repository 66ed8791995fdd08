package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/loadgen"
)

const (
	streamName = "events"
	// subjects is the prefix of an event's subject. The event's topic follows it.
	subjects = "events."
	// duplicateWindow is how long JetStream remembers message ids. It's longer than a round.
	duplicateWindow = 10 * time.Minute
	// replicas is the number of servers. Each has a replica of the stream.
	replicas = 3
	// startPatience limits how long the servers may take to start.
	startPatience = time.Minute
)

// jetStream is a cluster of NATS servers with one stream, and the connections to it.
type jetStream struct {
	*publisher
	servers []*natsServer
	conns   []*nats.Conn
	stream  jetstream.Stream
}

// jetStreamOptions configures a JetStream cluster and its publishers.
type jetStreamOptions struct {
	sync string
	// conns is the number of connections, spread over the servers. window is the maximum number of
	// unacknowledged messages on each connection.
	conns, window int
	// toLeader makes all publishers share one further connection, which goes to the stream's leader.
	toLeader bool
}

func startJetStream(ctx context.Context, dir string, concurrency int, o jetStreamOptions) (_ eventLog, err error) {
	j := new(jetStream)
	defer func() {
		if err != nil {
			err = fmt.Errorf("jetstream: %w", errors.Join(err, j.Close()))
		}
	}()
	if j.servers, err = startNATS(dir, replicas, o.sync); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	for i := range o.conns {
		if err = j.connect(ctx, j.servers[i%len(j.servers)]); err != nil {
			return nil, err
		}
	}
	if err = j.createStream(ctx); err != nil {
		return nil, err
	}
	publishing := j.conns
	if o.toLeader {
		if err = j.connectToLeader(ctx); err != nil {
			return nil, err
		}
		publishing = j.conns[o.conns:]
	}
	if j.publisher, err = newPublisher(publishing, concurrency, o.window); err != nil {
		return nil, err
	}
	return j, nil
}

// connect adds a connection to one server. It retries until the server is listening.
func (j *jetStream) connect(ctx context.Context, s *natsServer) error {
	return poll(ctx, func(context.Context) error {
		c, err := nats.Connect(s.url, nats.IgnoreDiscoveredServers())
		if err != nil {
			return err
		}
		j.conns = append(j.conns, c)
		return nil
	})
}

// connectToLeader adds a connection to the leader that createStream has waited for.
func (j *jetStream) connectToLeader(ctx context.Context) error {
	leader := j.stream.CachedInfo().Cluster.Leader
	i := slices.IndexFunc(j.servers, func(s *natsServer) bool { return s.name == leader })
	if i < 0 {
		return fmt.Errorf("the stream's leader %q isn't one of the servers", leader)
	}
	return j.connect(ctx, j.servers[i])
}

// createStream creates the stream as soon as the servers have found each other. It waits until the
// stream has a leader and all replicas are current.
func (j *jetStream) createStream(ctx context.Context) error {
	js, err := jetstream.New(j.conns[0])
	if err != nil {
		return err
	}
	return poll(ctx, func(ctx context.Context) error {
		j.stream, err = js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
			Name: streamName, Subjects: []string{subjects + ">"},
			Storage: jetstream.FileStorage, Replicas: replicas, Duplicates: duplicateWindow,
		})
		if err != nil {
			return err
		}
		return j.checkReplicas(ctx)
	})
}

var errNotCurrent = errors.New("the stream's replicas are not level")

// checkReplicas returns an error unless the stream has a leader and all replicas are current.
func (j *jetStream) checkReplicas(ctx context.Context) error {
	info, err := j.stream.Info(ctx)
	if err != nil {
		return err
	}
	if info.Cluster == nil || info.Cluster.Leader == "" || len(info.Cluster.Replicas) != replicas-1 {
		return errNotCurrent
	}
	for _, r := range info.Cluster.Replicas {
		if !r.Current || r.Lag > 0 {
			return errNotCurrent
		}
	}
	return nil
}

// poll calls try until it succeeds or ctx ends. Each call has a short timeout, because a server
// without a leader doesn't respond.
func poll(ctx context.Context, try func(context.Context) error) error {
	const interval, patience = 50 * time.Millisecond, 2 * time.Second
	for {
		once, cancel := context.WithTimeout(ctx, patience)
		err := try(once)
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// Readers implements [eventLog].
func (j *jetStream) Readers() []loadgen.Node { return []loadgen.Node{{Name: streamName, Reader: j}} }

// Stats implements [loadgen.Reader]. It fails until all replicas have all messages. JetStream doesn't
// count duplicates, so that number comes from the acknowledgments.
func (j *jetStream) Stats(ctx context.Context, _ oncelog.Consistency) (s oncelog.Stats, err error) {
	if err := j.checkReplicas(ctx); err != nil {
		return s, err
	}
	s.Unique = j.stream.CachedInfo().State.Msgs
	s.Duplicates = j.duplicates.Load()
	s.Received = s.Unique + s.Duplicates
	s.Retained = s.Unique
	return s, nil
}

// Events implements [loadgen.Reader]. It returns all events, whatever the query is.
func (j *jetStream) Events(
	ctx context.Context, _ oncelog.Query, _ oncelog.Consistency,
) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		if err := j.read(ctx, yield); err != nil {
			yield(oncelog.Record{}, fmt.Errorf("jetstream: %w", err))
		}
	}
}

func (j *jetStream) read(ctx context.Context, yield func(oncelog.Record, error) bool) error {
	consumer, err := j.stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages()
	if err != nil {
		return err
	}
	defer messages.Stop()
	var decoder wire.Decoder
	for id := range j.stream.CachedInfo().State.Msgs {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return err
		}
		event, err := decoder.Event(m.Data())
		if err != nil {
			return err
		}
		if !yield(oncelog.Record{ID: id + 1, Event: event}, nil) {
			return nil
		}
	}
	return nil
}

// Close closes the connections and stops the servers.
func (j *jetStream) Close() error {
	for _, c := range j.conns {
		c.Close()
	}
	return stopNATS(j.servers)
}

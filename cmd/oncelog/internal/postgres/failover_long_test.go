//go:build long && unix

package postgres

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// The synchronous replica is away. A commit that stops waiting for it doesn't count, and the retry
// waits again, although its rows are already there.
func TestACommitThatNoReplicaHas(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.exec(`ALTER ROLE postgres SET client_min_messages = error`)
	sinks := []*Sink{s.sink(Options{SQL: pay}), s.sink(Options{})}
	for _, sink := range sinks {
		s.write(sink, payment(1, "ada", 1))
	}
	s.exec(`ALTER ROLE postgres SET synchronous_commit = local`)
	replica := s.server.Replica()
	replica.Kill()
	s.server.Set("synchronous_standby_names", "*")
	s.server.Kill() // The setting only takes effect some time after a reload.
	s.server.Start()

	const waiting = ` FROM pg_stat_activity WHERE wait_event = 'SyncRep'`
	// write returns once the commits of all sinks are waiting.
	write := func() <-chan error {
		ended := make(chan error, len(sinks))
		for _, sink := range sinks {
			go func() {
				_, err := sink.Write(t.Context(), []oncelog.Delivery{payment(2, "ada", 1)})
				ended <- err
			}()
		}
		s.server.Await("2", `SELECT count(*)`+waiting)
		return ended
	}
	ended := write()
	s.server.Kill()
	require.Error(t, <-ended)
	require.Error(t, <-ended)
	s.server.Start()
	require.Equal(t, "2", s.server.Query(`SELECT cents FROM account`), "only the primary has the effect")

	ended = write()
	s.server.Query(`SELECT pg_cancel_backend(pid)` + waiting)
	require.ErrorIs(t, <-ended, errUnreplicated)
	require.ErrorIs(t, <-ended, errUnreplicated)

	reasons := make(chan error, 100)
	sinks[0].Waiting = func(reason error) { reasons <- reason }
	ended = write()
	require.EqualError(t, <-reasons, "no synchronous replica has confirmed the commit yet")
	replica.Start()
	require.NoError(t, <-ended)
	require.NoError(t, <-ended)
	s.server.Kill()
	replica.Promote()
	require.Equal(t, "2 2 2", replica.Query(`SELECT cents, (SELECT count(*) FROM oncelog_effects), (SELECT count(*) FROM oncelog_events) FROM account`))
}

// A worker that starts while there is only a replica waits for its promotion.
func TestStartDuringAFailover(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	replica := s.server.Replica()
	s.server.Kill()
	var sinks []*Sink
	for _, attributes := range []string{"read-write", "primary", "any"} {
		sink := s.sink(Options{URL: replica.URL("postgres") + "&target_session_attrs=" + attributes})
		err := sink.Prepare(t.Context())
		require.Error(t, err)
		require.True(t, MayPass(err), "%s: %v", attributes, err)
		sinks = append(sinks, sink)
	}
	replica.Promote()
	for _, sink := range sinks {
		s.write(sink, payment(1, "ada", 1))
	}
}

// cursor is a [Consumer] that records its seeks.
type cursor struct {
	position uint64
	seeks    []uint64
	dead     []uint64
}

func (c *cursor) Handled(_ context.Context, after, through uint64) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		for id := after + 1; id <= through; id++ {
			if !slices.Contains(c.dead, id) && !yield(payment(id, "ada", 1).Record, nil) {
				return
			}
		}
	}
}

func (*cursor) Origin() string { return "log" }

func (c *cursor) Position(context.Context) (uint64, error) { return c.position, nil }

func (c *cursor) Seek(_ context.Context, after uint64) error {
	c.position, c.seeks = after, append(c.seeks, after)
	return nil
}

// follow returns a sink that keeps checkpoints.
func (s *shop) follow(c *cursor, o Options) *Sink {
	s.Helper()
	sink := s.sink(o)
	sink.Follow(c)
	require.NoError(s, sink.Checkpoint(s.Context()))
	return sink
}

// catchUp writes payments of one cent up to a position, as a worker does.
func (s *shop) catchUp(sink *Sink, c *cursor, last uint64) {
	s.Helper()
	for ; c.position < last; c.position++ {
		s.write(sink, payment(c.position+1, "ada", 1))
	}
	require.NoError(s, sink.Checkpoint(s.Context()))
}

// either returns a URL that leads to the first of two servers that is running.
func either(user string, first, second *postgrestest.Server) string {
	return first.URL(user) + "," + second.Host()
}

// A replica that was behind takes over. A running worker and a new one both go back to the last
// checkpoint that the replica has. A worker that may not keep checkpoints says where to go back to.
func TestADatabaseThatWentBack(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	replica := s.server.Replica()
	running, replaced, locked := new(cursor), new(cursor), &cursor{position: 10}
	url := either("postgres", s.server, replica)
	sinks := map[*cursor]*Sink{running: s.follow(running, Options{URL: url, SQL: pay}), replaced: s.follow(replaced, Options{URL: url, Consumer: "warehouse"})}
	s.exec(`GRANT SELECT, INSERT ON oncelog_effects TO locked`)
	said := ""
	sinks[locked] = s.follow(locked, Options{
		URL: either("locked:secret", s.server, replica), SQL: `SELECT 1`, Consumer: "locked", Say: func(f string, args ...any) { said += fmt.Sprintf(f, args...) },
	})
	require.Contains(t, said, "this worker keeps no checkpoint")
	for c, sink := range sinks {
		s.catchUp(sink, c, 20)
	}
	s.exec(`CREATE TABLE flushed ()`) // The commit of a checkpoint doesn't wait for the disk.
	replica.Await("", `TABLE flushed`)
	replica.Kill()
	for c, sink := range sinks {
		s.catchUp(sink, c, 60)
	}
	s.server.Kill()
	replica.Start()
	replica.Promote()

	// An event that was claimed before the seek would overtake the lost ones.
	s.waits(sinks[running], ErrMoved.Error(), payment(61, "ada", 1))
	require.NoError(t, sinks[running].Checkpoint(t.Context()))
	s.waits(sinks[running], ErrMoved.Error(), payment(61, "ada", 1))
	s.catchUp(sinks[running], running, 61)
	require.Equal(t, []uint64{20}, running.seeks)
	require.Equal(t, "61", replica.Query(`SELECT cents FROM account`))

	s.follow(replaced, Options{URL: url, Consumer: "warehouse"})
	require.Equal(t, []uint64{20}, replaced.seeks)

	var lost *LostError
	require.ErrorAs(t, sinks[locked].Checkpoint(t.Context()), &lost)
	require.EqualValues(t, 10, lost.After)
	s.waits(sinks[locked], ErrMoved.Error(), payment(61, "ada", 1))
	_, advice, _ := strings.Cut(said, "restart the worker: ")
	replica.Query(advice)
	s.follow(locked, Options{URL: replica.URL("locked:secret"), SQL: `SELECT 1`, Consumer: "locked"})
	require.Equal(t, "60", replica.Query(`SELECT position FROM oncelog_checkpoints WHERE consumer = 'locked'`))
}

// A database also goes back when it's restored from a dump or from a snapshot of its disk. A restart
// and the removal of old records repeat nothing.
func TestARestoredDatabase(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	c := new(cursor)
	sink := s.follow(c, Options{SQL: pay})
	s.catchUp(sink, c, 5)
	s.server.Restart()
	require.Eventually(t, func() bool { return sink.Checkpoint(t.Context()) == nil }, time.Minute, time.Millisecond)
	require.Empty(t, c.seeks, "its last effect is still there")
	s.server.Query(`DELETE FROM oncelog_effects`)
	require.NoError(t, sink.Checkpoint(t.Context()))
	s.server.Kill()
	s.server.Start()
	require.NoError(t, sink.Checkpoint(t.Context()))
	require.Equal(t, []uint64{5}, c.seeks, "it only ends the claims")
	c.seeks = nil

	dump := s.server.Dump("--clean")
	snapshot := s.server.Snapshot()
	sink = s.follow(c, Options{URL: either("postgres", s.server, snapshot), SQL: pay})
	s.catchUp(sink, c, 9)
	s.server.Kill()
	snapshot.Start()
	require.NoError(t, sink.Checkpoint(t.Context()))
	require.Equal(t, []uint64{5}, c.seeks)

	s.waits(sink, ErrMoved.Error(), payment(6, "ada", 1))
	s.catchUp(sink, c, 9)
	snapshot.Pipe(dump, "psql", "-v", "ON_ERROR_STOP=1")
	require.NoError(t, sink.Checkpoint(t.Context()))
	require.Equal(t, []uint64{5, 5}, c.seeks)
}

// A database that came from a dump is restored on a new server, so its table has the same OID and timeline as before.
func TestADumpOnANewServerLosesNoEffect(t *testing.T) {
	t.Parallel()
	restored := func(dump []byte) *postgrestest.Server {
		server := postgrestest.New(t)
		server.Pipe(dump, "psql", "-v", "ON_ERROR_STOP=1")
		return server
	}
	s, c := newShop(t), new(cursor)
	s.follow(c, Options{SQL: pay})
	first := restored(s.server.Dump())
	sink := s.follow(c, Options{URL: first.URL("postgres"), SQL: pay})
	s.waits(sink, ErrMoved.Error(), payment(1, "ada", 1))
	s.catchUp(sink, c, 60)
	second := restored(first.Dump())
	s.catchUp(sink, c, 80)

	sink = s.follow(c, Options{URL: second.URL("postgres"), SQL: pay})
	const timeline = `SELECT timeline FROM oncelog_checkpoints WHERE position > 0`
	require.Equal(t, first.Query(timeline), second.Query(timeline), "only the server's start tells them apart")
	require.EqualValues(t, 60, c.position)
	s.waits(sink, ErrMoved.Error(), payment(61, "ada", 1))
	s.catchUp(sink, c, 80)
	require.Equal(t, "80", second.Query(`SELECT cents FROM account`))
}

func TestARestartOnlyGoesBackForAMissingEffect(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	c := &cursor{dead: []uint64{2, 400}}
	sink := s.follow(c, Options{SQL: pay})
	var events []oncelog.Delivery
	for r, err := range c.Handled(t.Context(), 0, 600) {
		require.NoError(t, err)
		events = append(events, oncelog.Delivery{Record: r})
	}
	s.write(sink, events...)
	for _, want := range []uint64{600, 499} {
		c.position = 600
		s.server.Query(`UPDATE oncelog_checkpoints SET position = 0`)
		s.server.Restart()
		s.follow(c, Options{SQL: pay})
		require.Equal(t, want, c.position)
		s.server.Query(`DELETE FROM oncelog_effects WHERE event_id = '` + payment(500, "ada", 1).EventID + `'`)
	}
}

func TestAnOldCheckpointBringsBackNoSkippedEvents(t *testing.T) {
	t.Parallel()
	s, c := newShop(t), new(cursor)
	s.catchUp(s.follow(c, Options{SQL: pay}), c, 5)

	s.exec(`DELETE FROM oncelog_checkpoints WHERE consumer LIKE '%/server'`) // as before an upgrade
	c.position = 7
	s.follow(c, Options{SQL: pay})
	require.Empty(t, c.seeks)

	s.server.Restart()
	c.position = 9
	creator := s.sink(Options{SQL: pay})
	creator.Follow(c)
	creator.StartOver()
	require.NoError(t, creator.Checkpoint(t.Context()))
	s.follow(c, Options{SQL: pay})
	require.Empty(t, c.seeks)
}

// Aurora lacks the function that tells the timeline.
func TestAServerWithoutATimelineHasCheckpoints(t *testing.T) {
	t.Parallel()
	s, c := newShop(t), new(cursor)
	s.follow(c, Options{SQL: pay})
	s.exec(`REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn FROM PUBLIC; GRANT ALL ON ALL TABLES IN SCHEMA public TO locked`)
	s.exec(`DELETE FROM oncelog_checkpoints`)
	s.catchUp(s.follow(c, Options{URL: s.server.URL("locked:secret"), SQL: pay}), c, 5)
	require.Equal(t, "5", s.server.Query(`SELECT max(position) FROM oncelog_checkpoints`))
}

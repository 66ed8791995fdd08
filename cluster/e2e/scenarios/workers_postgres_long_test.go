//go:build long && unix

package scenarios

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// newReplicatedShop returns a shop whose four workers, of two consumers, share three connections of
// a pooler. Its database has an asynchronous replica.
func newReplicatedShop(t *testing.T) (s *shop, pooler *postgrestest.Pooler, replica *postgrestest.Server) {
	s = newShop(t)
	pooler, replica = s.database.Pooler(3), s.database.Replica()
	s.url = pooler.URL("postgres")
	return s, pooler, replica
}

// effects returns how many payments a server has counted.
func (s *shop) effects(server *postgrestest.Server) int {
	s.Helper()
	n, err := strconv.Atoi(server.Query(`SELECT count(*) FROM oncelog_effects`))
	require.NoError(s, err)
	return n
}

// Writes 100,000 payments through PgBouncer. The primary is killed under load, and its synchronous
// replica takes over.
func TestPaymentsSurviveAFailover(t *testing.T) {
	const payments = 100_000
	s, pooler, replica := newReplicatedShop(t)
	s.database.Set("synchronous_standby_names", "*")
	s.open()
	s.pay(payments / 2)
	s.kill(0)
	// While the replica is away, commits wait, so there is a backlog when it returns.
	replica.Kill()
	s.pay(payments)
	s.database.Await("t", `SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)
	replica.Start()
	s.database.Await("t", `SELECT count(*) > `+strconv.Itoa(payments/2)+` FROM oncelog_effects`)
	s.database.Kill()
	replica.Promote()
	had := s.effects(replica)
	require.Less(t, had, payments, "the primary must die under load")
	replica.Set("synchronous_standby_names", "")
	s.database = replica
	pooler.Switch(replica)
	s.finish()
	t.Logf("the primary was killed after %d payments", had)
}

// Writes 100,000 payments through PgBouncer. The primary is killed under load, and a replica that is
// behind takes over. No worker of the balances survives that, so only the database knows what it
// lacks.
func TestPaymentsSurviveAReplicaThatIsBehind(t *testing.T) {
	const payments = 100_000
	s, pooler, replica := newReplicatedShop(t)
	s.open()
	s.pay(payments / 4)
	replica.Await("2", `SELECT count(*) FROM oncelog_checkpoints WHERE position > 0`)
	replica.Kill()
	s.pay(payments / 2)
	s.database.Await("2", `SELECT count(*) FROM oncelog_checkpoints WHERE position = `+strconv.Itoa(payments/2))
	s.pay(payments * 3 / 4)
	s.database.Kill()
	s.kill(0)
	s.kill(2)
	replica.Start()
	replica.Promote()
	had := s.effects(replica)
	require.LessOrEqual(t, had, payments/4, "the replica must be behind")
	s.database = replica
	pooler.Switch(replica)
	s.pay(payments)
	s.finish()
	t.Logf("the replica had %d of at least %d acknowledged payments", had, payments/2)
}

// Writes 100,000 payments into PostgreSQL. The leader, a worker and PostgreSQL are killed again and
// again, and the cluster is restored from a backup. In the end, each balance must be correct, and the
// table of events must match the log.
func TestPaymentsCountOnceWhateverDies(t *testing.T) {
	const payments, kills = 100_000, 4
	s := newShop(t)
	s.open()
	steps := 3 * kills
	for step := range steps {
		if step == steps/2 {
			s.restore(payments / steps / 2)
		}
		s.pay(payments * (step + 1) / steps)
		s.await(len(s.payments) - s.random.IntN(payments/steps))
		switch step % 3 {
		case 0:
			leader, err := s.nodes.Leader(t.Context())
			require.NoError(t, err)
			require.NoError(t, leader.Kill())
			require.NoError(t, leader.Start())
		case 1:
			s.kill(s.random.IntN(len(s.workers)))
		case 2:
			s.database.Kill()
			s.database.Start()
		}
	}
	s.finish()
	t.Logf("the leader, a worker and PostgreSQL were killed: %d times each", kills)
}

// Each release keeps its own idea of the timeline in the same table. If they disagreed, they would move the consumer back forever.
func TestSinksOfTwoReleasesAgreeAfterARestart(t *testing.T) {
	s := newShop(t)
	s.open()
	s.program = releases.Last.Build(t)
	s.kill(0)
	s.kill(1)
	s.pay(200)
	s.await(200)
	s.database.Restart()
	for _, payments := range []int{400, 600} {
		s.pay(payments)
		s.database.Await("2", `SELECT count(*) FROM oncelog_checkpoints WHERE position = `+strconv.Itoa(payments))
	}
	s.finish()
	for _, w := range s.workers {
		require.False(t, w.Stderr.(*workerOutput).wentBack.Load())
	}
}

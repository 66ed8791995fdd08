//go:build long && unix

package postgres

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConnections(t *testing.T) {
	t.Parallel()
	runEach(t, map[string]func(*shop){
		"pooler": testNothingOutlivesATransaction, "rotated password": testRotatedPassword, "URLs of psql": testURLsOfPsql, "advice": testAdvice,
	})
}

// Workers share the only session of a pooler. Each runs its own statement, even after a restart, and
// other clients see nothing of them.
func testNothingOutlivesATransaction(s *shop) {
	s.exec(`CREATE TABLE refund (id text); ALTER ROLE postgres SET synchronous_commit = off; ALTER ROLE postgres SET timezone = 'Asia/Tokyo'`)
	pooler := s.server.Pooler(1)
	const session = `SELECT name, setting FROM pg_settings WHERE name <> 'application_name'
		UNION ALL SELECT name, statement FROM pg_prepared_statements
		UNION ALL SELECT locktype, mode FROM pg_locks WHERE locktype = 'advisory'`
	before := pooler.Query(session)
	for round := range uint64(2) {
		sinks := []*Sink{
			s.sink(Options{URL: pooler.URL("postgres"), SQL: pay}),
			s.sink(Options{URL: pooler.URL("postgres"), SQL: `INSERT INTO refund VALUES (current_setting('synchronous_commit'))`, Consumer: "refunds"}),
			s.sink(Options{URL: pooler.URL("postgres")}),
		}
		for id := range uint64(5) {
			for _, sink := range sinks {
				s.write(sink, payment(round*5+id+1, "ada", 1))
			}
		}
	}
	require.Equal(s, "10 10 10", s.server.Query(`SELECT cents, (SELECT count(*) FROM refund WHERE id = 'on'), (SELECT count(*) FROM oncelog_events) FROM account`))
	require.Equal(s, before, pooler.Query(session))
}

// Each connection reads the password file, and finds the line for its host.
func testRotatedPassword(s *shop) {
	s.exec(`CREATE DATABASE locked OWNER locked`)
	file := filepath.Join(s.TempDir(), "pgpass")
	require.NoError(s, os.WriteFile(file, []byte("*:*:locked:locked:secret\n"), 0o600))
	sink := s.sink(Options{URL: "postgres://locked@?host=" + s.server.Host() + "&passfile=" + file})
	s.write(sink, payment(1, "ada", 1))
	s.exec(`ALTER ROLE locked PASSWORD 'rotated'; SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'locked'`)
	defer s.exec(`ALTER ROLE locked PASSWORD 'secret'`)
	s.waits(sink, "password authentication failed", payment(2, "ada", 1))
	require.NoError(s, os.WriteFile(file, []byte("*:1:*:*:another\n*:5432:locked:locked:rotated\n"), 0o600))
	s.write(sink, payment(2, "ada", 1))
	s.write(s.sink(Options{URL: "postgres://locked@?host=" + s.TempDir() + "," + s.server.Host() + "&port=1,5432&passfile=" + file}), payment(3, "ada", 1))
}

func testURLsOfPsql(s *shop) {
	s.exec(`CREATE USER "a@b" SUPERUSER`)
	for _, parameters := range []string{
		"user=a@b", "keepalives=1&keepalives_idle=30&keepalives_interval=5&keepalives_count=3", "keepalives=0&tcp_user_timeout=9000",
		"gssencmode=disable", "gssencmode=prefer&gsslib=gssapi&sslcompression=0", "ssl_min_protocol_version=TLSv1.3",
		"fallback_application_name=shop", "load_balance_hosts=random", "options=-c%20search_path%3Dpublic",
	} {
		require.NoError(s, s.sink(Options{URL: s.server.URL("postgres") + "&" + parameters}).Prepare(s.Context()), parameters)
	}
	require.Equal(s, "a@b", s.server.Query(`SELECT tableowner FROM pg_tables WHERE tablename = 'oncelog_events'`))
}

// A wrong setting gets advice on where to set it, also behind a pooler.
func testAdvice(s *shop) {
	pooler := s.server.Pooler(1)
	for url, advice := range map[string]string{
		s.server.URL("locked:wrong"):              "set the password in ~/.pgpass or PGPASSWORD",
		pooler.URL("locked:wrong"):                "set the password in ~/.pgpass or PGPASSWORD",
		s.server.URL("nobody"):                    "set the user in the URL or PGUSER",
		s.server.URL("postgres") + "&dbname=shop": "set the database at the end of the URL",
		pooler.URL("postgres") + "&dbname=shop":   "set the database at the end of the URL",
	} {
		err := s.sink(Options{URL: url}).Prepare(s.Context())
		require.ErrorContains(s, err, advice, url)
		require.False(s, MayPass(err), url)
	}
	err := s.sink(Options{URL: s.server.URL("postgres") + "&port=1"}).Prepare(s.Context())
	require.ErrorContains(s, err, "if the address is wrong, set it in the URL, or in PGHOST and PGPORT")
	require.True(s, MayPass(err))
}

// Settings that protect a connection are applied or refused, never ignored.
func TestProtectionsAreNotIgnored(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{"gssencmode=require", "sslcrl=revoked.pem", "requirepeer=postgres", "requiressl=1", "ssl_min_protocol_version=2"} {
		_, err := ParseAddress("postgres://db/shop?" + setting)
		require.ErrorContains(t, err, setting)
	}
	config, err := Address("postgres://db/shop?sslmode=require&ssl_min_protocol_version=TLSv1.3&hostaddr=127.0.0.2").Config()
	require.NoError(t, err)
	require.EqualValues(t, tls.VersionTLS13, config.TLSConfig.MinVersion)
	addresses, err := config.LookupFunc(t.Context(), config.Host)
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.2"}, addresses)
	config, err = Address("host=/tmp hostaddr=127.0.0.2").Config()
	require.NoError(t, err)
	require.Equal(t, "127.0.0.2", config.Host)
}

// If a server's machine is lost, the sink notices that within seconds, not after a quarter of an
// hour.
func TestLostServersAreNoticed(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("a setting of Linux")
	}
	server, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, server.Close()) }()
	for address, want := range map[Address]int{"postgres://db/shop": int(silence.Milliseconds()), "postgres://db/shop?tcp_user_timeout=9000": 9000} {
		config, err := address.Config()
		require.NoError(t, err)
		conn, err := config.DialFunc(t.Context(), "tcp", server.Addr().String())
		require.NoError(t, err)
		raw, err := conn.(*net.TCPConn).SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) {
			limit, err := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout)
			require.NoError(t, err)
			require.Equal(t, want, limit)
		}))
		require.NoError(t, conn.Close())
	}
}

// No part of a password appears in an error.
func TestPasswordsStaySecret(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"postgres://app:sec@ret@db/shop", "postgres://app:sec/ret@db/shop", "postgres://app:sec?ret=@db/shop", "postgres://app:sec:ret@db:x/shop",
		"postgresql+asyncpg://app:sec#ret@db/shop?sslmode=never", "postgres://db:port/shop?password=secret", "postgres://app:sec%ret@db/shop",
		"postgres://db?password=sec@ret", "postgres://db:port/shop?password=sec@ret", "postgres://app:sec/sec?a=ret@db/shop",
	} {
		_, err := New(Options{URL: url, SQL: pay})
		require.Error(t, err, url)
		require.NotContains(t, err.Error(), "sec", url)
		require.NotContains(t, err.Error(), "ret", url)
	}
	// psql reads this as a password, too.
	config, err := Address("postgres://app:sec?ret@db/shop").Config()
	require.NoError(t, err)
	require.Equal(t, "sec?ret", config.Password)
}

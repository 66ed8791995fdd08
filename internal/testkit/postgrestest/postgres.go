//go:build unix

// Package postgrestest starts PostgreSQL, its replicas and PgBouncer for tests.
package postgrestest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Locked is a user with the password "secret". All other users need no password.
const Locked = "locked"

// Server is a PostgreSQL server with an empty database.
type Server struct {
	// Database is the connection string for pgx.
	Database string

	*process
}

// Start starts a server that ends with the test, and returns its connection string for pgx. If
// PostgreSQL is missing, or under go test -short, it skips the test. If CI is set, a missing
// PostgreSQL fails the test instead.
func Start(t testing.TB) string {
	t.Helper()
	return New(t).Database
}

// New is [Start] for tests that need the server itself.
func New(t testing.TB) *Server {
	t.Helper()
	if testing.Short() {
		t.Skip("starts PostgreSQL and nodes, which -short leaves out")
	}
	s := newServer(t)
	s.create()
	access := "local all " + Locked + " scram-sha-256\nlocal all all trust\nlocal replication all trust\n"
	require.NoError(t, os.WriteFile(filepath.Join(s.data(), "pg_hba.conf"), []byte(access), 0o600))
	settings := "fsync = off\ntimezone = UTC\nwal_keep_size = 1GB\nwal_retrieve_retry_interval = 100ms\n"
	require.NoError(t, os.WriteFile(filepath.Join(s.data(), "postgresql.conf"), []byte(settings), 0o600))
	s.Start()
	s.Query("CREATE USER " + Locked + " PASSWORD 'secret'")
	return s
}

// fresh is a tar archive of the first data directory that initdb has created. Unpacking it takes a
// tenth of the time that initdb needs.
var fresh struct {
	sync.Mutex
	archive []byte
}

// create creates the server's data directory.
func (s *Server) create() {
	s.t.Helper()
	fresh.Lock()
	defer fresh.Unlock()
	if fresh.archive != nil {
		s.runWith(fresh.archive, "tar", "-xf", "-")
		return
	}
	s.run("initdb", "-D", s.data(), "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
	fresh.archive = s.runWith(nil, "tar", "-cf", "-", filepath.Base(s.data()))
}

// newServer returns a server that has no data yet.
func newServer(t testing.TB) *Server {
	t.Helper()
	s := &Server{process: newProcess(t)}
	s.Database = "host=" + s.dir + " user=postgres dbname=postgres"
	return s
}

// run runs one of PostgreSQL's programs.
func (s *Server) run(program string, args ...string) {
	s.t.Helper()
	s.runWith(nil, filepath.Join(programs(s.t), program), args...)
}

// runWith runs a program in the server's directory and as its user, and returns the output.
func (s *Server) runWith(input []byte, program string, args ...string) []byte {
	s.t.Helper()
	var said strings.Builder
	cmd := exec.CommandContext(s.t.Context(), program, args...)
	cmd.Dir, cmd.SysProcAttr = s.dir, s.attributes
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = &said
	output, err := cmd.Output()
	require.NoError(s.t, err, "%s", &said)
	return output
}

func (s *Server) data() string { return filepath.Join(s.dir, "data") }

// Start starts or restarts the server, and waits until it accepts connections.
func (s *Server) Start() {
	s.t.Helper()
	s.start("QUIT", filepath.Join(programs(s.t), "postgres"), "-D", s.data(),
		"-c", "listen_addresses=", "-c", "unix_socket_directories="+s.dir)
	s.Await("1", "SELECT 1")
}

// Query runs statements as the superuser, and returns the rows of the last one: a line for each row,
// with spaces between the values. Each call has its own connection, so the server may restart.
func (s *Server) Query(sql string) string {
	s.t.Helper()
	rows, err := query(s.t.Context(), s.Database, sql)
	require.NoError(s.t, err, sql)
	return rows
}

// Await waits until [Server.Query] returns want.
func (s *Server) Await(want, sql string) {
	s.t.Helper()
	// A new connection costs the server far more than a query, so the attempts share one.
	session := session{database: s.Database}
	defer session.close(s.t.Context())
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		rows, err := session.query(s.t.Context(), sql)
		require.NoError(t, err)
		require.Equal(t, want, rows)
	}, 5*time.Minute, 25*time.Millisecond, sql)
}

// Set changes a setting of the server.
func (s *Server) Set(name, value string) {
	s.t.Helper()
	s.Query("ALTER SYSTEM SET " + name + " = '" + value + "'")
	s.Query("SELECT pg_reload_conf()")
	s.Await(value, "SHOW "+name)
}

// Replica starts an asynchronous replica of the server. To make it synchronous, set the server's
// synchronous_standby_names to "*" afterwards.
func (s *Server) Replica() *Server {
	s.t.Helper()
	r := s.copy("--write-recovery-conf")
	r.Start()
	s.Await("streaming", "SELECT DISTINCT state FROM pg_stat_replication")
	return r
}

// Snapshot returns a server with a copy of the server's files, as a snapshot of its disk has them.
// The new server isn't started.
func (s *Server) Snapshot() *Server {
	s.t.Helper()
	return s.copy()
}

func (s *Server) copy(flags ...string) *Server {
	s.t.Helper()
	c := newServer(s.t)
	flags = append(flags, "-d", s.Database, "-D", c.data(), "--checkpoint=fast", "--no-sync", "--no-manifest")
	c.run("pg_basebackup", flags...)
	return c
}

// Promote makes a replica the primary.
func (s *Server) Promote() {
	s.t.Helper()
	// A replica cancels queries that are in the way of its recovery, so this one must be retried.
	s.Await("f", "SELECT CASE WHEN pg_is_in_recovery() THEN pg_promote(false) ELSE false END")
}

// Dump returns the output of pg_dump.
func (s *Server) Dump(flags ...string) []byte {
	s.t.Helper()
	return s.Pipe(nil, "pg_dump", flags...)
}

// Pipe runs a client such as psql or pg_restore as the superuser, and returns its output.
func (s *Server) Pipe(input []byte, program string, flags ...string) []byte {
	s.t.Helper()
	return s.runWith(input, filepath.Join(programs(s.t), program), append([]string{"-d", s.Database}, flags...)...)
}

// Restart ends the server as a crash does, and starts it with more settings, such as "wal_level = logical".
func (s *Server) Restart(settings ...string) {
	s.t.Helper()
	for _, setting := range settings {
		s.Query("ALTER SYSTEM SET " + setting)
	}
	s.Kill()
	s.Start()
}

// Psql returns the path of psql.
func Psql(t testing.TB) string { return filepath.Join(programs(t), "psql") }

// ErrorCodes returns the path of PostgreSQL's list of error codes.
func ErrorCodes(t testing.TB) string {
	t.Helper()
	share, err := exec.CommandContext(t.Context(), filepath.Join(programs(t), "pg_config"), "--sharedir").Output()
	require.NoError(t, err)
	return filepath.Join(strings.TrimSpace(string(share)), "errcodes.txt")
}

// programs returns the directory of initdb and postgres. On Debian, it isn't in the PATH.
func programs(t testing.TB) string {
	t.Helper()
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	require.NoError(t, err)
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path)
		require.NoError(t, err)
		found = append(found, path)
	}
	if len(found) == 0 {
		missing(t, "postgresql")
	}
	return filepath.Dir(found[len(found)-1])
}

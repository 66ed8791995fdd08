//go:build unix

package postgrestest

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"
)

// process is a server or a pooler. Clients connect to a socket in its directory, so it needs no
// free port.
type process struct {
	t          testing.TB
	dir        string
	attributes *syscall.SysProcAttr
	running    *exec.Cmd
	// alive is the standard input of the running process.
	alive io.Closer
}

func newProcess(t testing.TB) *process {
	t.Helper()
	dir, err := os.MkdirTemp("", "oncelog-postgres-") //nolint:usetesting // Another user cannot enter t.TempDir.
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	p := &process{t: t, dir: dir, attributes: new(syscall.SysProcAttr)}
	if os.Getuid() == 0 {
		// PostgreSQL and PgBouncer refuse to run as root.
		const nobody = 65534
		p.attributes.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		require.NoError(t, os.Chown(dir, nobody, nobody))
	}
	t.Cleanup(p.Kill)
	return p
}

// Host returns the directory of the socket.
func (p *process) Host() string { return p.dir }

// URL returns the URL of the database for a user.
func (p *process) URL(user string) string { return "postgres://" + user + "@/postgres?host=" + p.dir }

// start starts a program. It gets the signal when its standard input ends, so it also ends if the
// test's process dies.
func (p *process) start(signal string, program ...string) {
	p.t.Helper()
	script := `"$0" "$@" & cat; kill -` + signal + ` $!; wait`
	cmd := exec.CommandContext(context.Background(), "sh", append([]string{"-c", script}, program...)...)
	cmd.Dir, cmd.SysProcAttr = p.dir, p.attributes
	cmd.Stdout, cmd.Stderr = p.t.Output(), p.t.Output()
	alive, err := cmd.StdinPipe()
	require.NoError(p.t, err)
	require.NoError(p.t, cmd.Start())
	p.running, p.alive = cmd, alive
}

// Kill ends the process immediately, as a crash does. A server writes no checkpoint.
func (p *process) Kill() {
	p.t.Helper()
	if p.running != nil {
		require.NoError(p.t, p.alive.Close())
		_ = p.running.Wait()
	}
	p.running = nil
}

// query returns the rows of the last statement in sql, as [Server.Query] does.
func query(ctx context.Context, database, sql string) (string, error) {
	s := session{database: database}
	defer s.close(ctx)
	return s.query(ctx, sql)
}

// session connects when it's first used, and again after its connection has broken.
type session struct {
	database string
	conn     *pgconn.PgConn
}

func (s *session) close(ctx context.Context) {
	if s.conn != nil {
		_ = s.conn.Close(context.WithoutCancel(ctx))
	}
}

func (s *session) query(ctx context.Context, sql string) (_ string, err error) {
	if s.conn == nil || s.conn.IsClosed() {
		if s.conn, err = pgconn.Connect(ctx, s.database); err != nil {
			return "", err
		}
	}
	results, err := s.conn.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return "", err
	}
	var lines []string
	for _, row := range results[len(results)-1].Rows {
		lines = append(lines, string(bytes.Join(row, []byte(" "))))
	}
	return strings.Join(lines, "\n"), nil
}

// missing skips a test that needs a Debian package, or fails the test if CI is set.
func missing(t testing.TB, name string) {
	t.Helper()
	text := "this test needs a program that is missing: apt-get install --no-install-recommends " + name
	if os.Getenv("CI") != "" {
		require.Fail(t, text)
	}
	t.Skip(text)
}

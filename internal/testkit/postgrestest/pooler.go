//go:build unix

package postgrestest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"
)

// Pooler is PgBouncer in transaction mode. It knows the user postgres, who needs no password, and
// the user [Locked].
type Pooler struct {
	*process
	connections int
}

// Pooler starts a pooler whose clients share a number of connections to the server. If PgBouncer is
// missing, it skips or fails the test, as [Start] does.
func (s *Server) Pooler(connections int) *Pooler {
	s.t.Helper()
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/pgbouncer") // On Debian, only root has it in the PATH.
	}
	if err != nil {
		missing(s.t, "pgbouncer")
	}
	p := &Pooler{newProcess(s.t), connections}
	p.configure(s)
	p.start("KILL", program, "pgbouncer.ini")
	require.Eventually(s.t, func() bool {
		_, err := query(s.t.Context(), p.URL("postgres"), "SELECT 1")
		return err == nil
	}, time.Minute, 25*time.Millisecond)
	return p
}

// Switch points the pooler to another server. Its clients stay connected.
func (p *Pooler) Switch(s *Server) {
	p.t.Helper()
	p.configure(s)
	_, err := query(p.t.Context(), "user=postgres dbname=pgbouncer host="+p.dir, "RELOAD")
	require.NoError(p.t, err)
}

// Query is [Server.Query] through the pooler.
func (p *Pooler) Query(sql string) string {
	p.t.Helper()
	rows, err := query(p.t.Context(), p.URL("postgres"), sql)
	require.NoError(p.t, err, sql)
	return rows
}

func (p *Pooler) configure(s *Server) {
	p.t.Helper()
	for name, text := range map[string]string{
		"users": `"postgres" ""` + "\n" + `"` + Locked + `" "secret"` + "\n",
		"hba":   "local all " + Locked + " scram-sha-256\nlocal all all trust\n",
		"pgbouncer.ini": `[databases]
postgres = host=` + s.dir + `
[pgbouncer]
pool_mode = transaction
default_pool_size = ` + strconv.Itoa(p.connections) + `
unix_socket_dir = ` + p.dir + `
listen_port = 5432
auth_type = hba
auth_file = users
auth_hba_file = hba
admin_users = postgres
server_login_retry = 1
log_connections = 0
log_disconnections = 0
`,
	} {
		require.NoError(p.t, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o644))
	}
}

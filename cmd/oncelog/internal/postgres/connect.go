package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// IsURL reports whether a URL belongs to a PostgreSQL database.
func IsURL(text string) bool { return scheme.MatchString(text) }

var (
	// scheme matches the scheme of a URL. SQLAlchemy adds a driver to it, as in postgresql+asyncpg://.
	scheme = regexp.MustCompile(`^postgres(ql)?(\+\w+)?://`)
	// urlParameter matches a parameter in the query of a URL.
	urlParameter = regexp.MustCompile(`[?&][a-z_]+=[^&]*`)
)

// Address is the URL of a database, or settings such as "host=db user=app". Missing parts come from
// the same variables and files as for psql.
type Address string

// ParseAddress checks an address. It returns an error if a part of the password could be mistaken
// for another part of the URL, and then appear in messages.
func ParseAddress(text string) (Address, error) {
	if IsURL(text) {
		user, rest := "", text[len(scheme.FindString(text)):]
		if end := strings.IndexAny(rest, "@/"); end >= 0 && rest[end] == '@' {
			user, rest = rest[:end], rest[end+1:]
		}
		if urlParameter.MatchString(user) || strings.Contains(urlParameter.ReplaceAllString(rest, ""), "@") {
			return "", errors.New("write the characters @, / and ? of a user or a password as %40, %2F and %3F, " +
				"or set PGUSER and PGPASSWORD instead")
		}
	}
	a := Address(scheme.ReplaceAllString(text, "postgres://"))
	_, err := a.Config()
	return a, err
}

// with returns the address with another value for a setting.
func (a Address) with(setting, value string) Address {
	text := string(a)
	if !IsURL(text) {
		return Address(text + " " + setting + "='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value) + "'")
	}
	separator := "?"
	if urlParameter.MatchString(text) {
		separator = "&"
	}
	// PostgreSQL doesn't read + as a space.
	escaped := strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
	return Address(strings.TrimSuffix(text, separator) + separator + setting + "=" + escaped)
}

// parse returns the settings as pgx reads them. Its errors may contain the password.
func (a Address) parse() (*pgconn.Config, error) {
	config, err := pgconn.ParseConfig(string(a))
	if err != nil {
		return nil, err
	}
	if config.Database == "" {
		// The default database has the user's name. pgx only finds it in the password file if it's given.
		config, err = pgconn.ParseConfig(string(a.with("dbname", config.User)))
		if err != nil {
			return nil, err
		}
	}
	if strings.HasPrefix(config.Host, "/") && config.RuntimeParams["hostaddr"] != "" {
		// An IP address replaces the socket, which is the default host.
		direct := a.with("dbname", config.Database).with("host", config.RuntimeParams["hostaddr"])
		return pgconn.ParseConfig(string(direct))
	}
	return config, nil
}

// Config returns the settings for one connection. It reads the password file, the service file and
// the certificates each time, because they may have been rotated.
func (a Address) Config() (*pgconn.Config, error) {
	config, err := a.parse()
	if invalid, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		// The error quotes the address, and pgx can't always find the password in an invalid one.
		invalid.ConnString = ""
		err = errors.New(strings.TrimPrefix(invalid.Error(), "cannot parse ``: "))
	}
	if err != nil {
		return nil, err
	}
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, 10*time.Second)
	config.RuntimeParams["client_encoding"] = "UTF8"
	client := &clientSettings{config: config}
	client.apply()
	return config, client.err
}

// Connect opens a connection, whose notices go to onNotice unless it's nil.
func (a Address) Connect(ctx context.Context, onNotice pgconn.NoticeHandler) (*pgconn.PgConn, error) {
	connect := func(a Address) (*pgconn.PgConn, error) {
		config, err := a.Config()
		if err != nil {
			return nil, err
		}
		config.OnNotice = onNotice
		return pgconn.ConnectConfig(ctx, config)
	}
	conn, err := connect(a)
	// The password file can have a password for each host, but pgx sends the first one to all.
	if failed, ok := errors.AsType[*pgconn.ConnectError](err); ok && codeOf(err) == wrongPassword {
		for _, other := range failed.Config.Fallbacks {
			if other.Host == failed.Config.Host && other.Port == failed.Config.Port {
				continue
			}
			if conn, err := connect(a.with("host", other.Host).with("port", fmt.Sprint(other.Port))); err == nil {
				return conn, nil
			}
		}
	}
	if err != nil {
		return nil, explained{what: "connect to PostgreSQL", advice: connectionAdvice(err), error: err}
	}
	return conn, nil
}

// connectionAdvice returns where to correct the setting that kept a connection from opening, or "".
func connectionAdvice(err error) string {
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok {
		switch code := poolerCode(refused); code {
		case wrongPassword:
			return "set the password in ~/.pgpass or PGPASSWORD, and the user in the URL or PGUSER"
		case wrongUser:
			return "set the user in the URL or PGUSER, and check that pg_hba.conf lets it connect"
		case noDatabase:
			return "set the database at the end of the URL, as in postgres://app@db.example.com/shop, or in PGDATABASE"
		}
		return ""
	}
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" || isUnknownHost(err) {
		return "if the address is wrong, set it in the URL, or in PGHOST and PGPORT"
	}
	return ""
}

// silence is how long a server can leave packets without an acknowledgment. The kernel would wait
// for a quarter of an hour, and the worker would not notice that another server has taken over.
const silence = 30 * time.Second

// tcpUserTimeout is TCP_USER_TIMEOUT, which package syscall lacks.
const tcpUserTimeout = 0x12

// clientSettings applies the settings that psql knows and pgx doesn't. pgx would send them to the
// server, which rejects them.
type clientSettings struct {
	config *pgconn.Config
	// err is the first invalid setting.
	err error
}

func (c *clientSettings) apply() {
	fallback := c.take("fallback_application_name") // The server must not get it, even if it isn't needed.
	name := cmp.Or(c.config.RuntimeParams["application_name"], fallback, "oncelog")
	c.config.RuntimeParams["application_name"] = name
	c.applyTCP()
	c.applyAddresses()
	c.applyTLS()
	// These can't weaken a connection, so it's safe to ignore them.
	for _, name := range []string{"gsslib", "gssdelegation", "sslcompression", "load_balance_hosts"} {
		c.take(name)
	}
	// These ask for a protection, so a connection without it must not be opened.
	for _, name := range []string{"gssencmode", "requiressl", "requirepeer", "sslcrl", "sslcrldir"} {
		if value := c.take(name); !slices.Contains([]string{"", "0", "disable", "prefer"}, value) {
			c.refuse(name, value, "isn't supported; to protect the connection, use sslmode=verify-full")
		}
	}
}

func (c *clientSettings) applyTCP() {
	dialer := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable:   c.take("keepalives") != "0",
		Idle:     time.Duration(c.number("keepalives_idle")) * time.Second,
		Interval: time.Duration(c.number("keepalives_interval")) * time.Second,
		Count:    c.number("keepalives_count"),
	}}
	if !dialer.KeepAliveConfig.Enable {
		dialer.KeepAlive = -1
	}
	timeout := cmp.Or(c.number("tcp_user_timeout"), int(silence.Milliseconds()))
	dialer.Control = func(network, _ string, conn syscall.RawConn) error {
		if runtime.GOOS != "linux" || !strings.HasPrefix(network, "tcp") {
			return nil
		}
		return conn.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, timeout)
		})
	}
	c.config.DialFunc = dialer.DialContext
}

// applyAddresses applies hostaddr, which replaces the lookup of the host's name.
func (c *clientSettings) applyAddresses() {
	address := c.take("hostaddr")
	if address == "" {
		return
	}
	if net.ParseIP(address) == nil {
		c.refuse("hostaddr", address, "must be one IP address; give several addresses as the hosts")
	}
	c.config.LookupFunc = func(context.Context, string) ([]string, error) { return []string{address}, nil }
}

func (c *clientSettings) applyTLS() {
	least, most := c.version("ssl_min_protocol_version"), c.version("ssl_max_protocol_version")
	for _, host := range append([]*pgconn.FallbackConfig{{TLSConfig: c.config.TLSConfig}}, c.config.Fallbacks...) {
		if host.TLSConfig != nil {
			host.TLSConfig.MinVersion, host.TLSConfig.MaxVersion = least, most
		}
	}
}

// take returns the value of a setting, and keeps it from being sent to the server.
func (c *clientSettings) take(name string) string {
	value := c.config.RuntimeParams[name]
	delete(c.config.RuntimeParams, name)
	return value
}

// number takes a number, which is 0 by default.
func (c *clientSettings) number(name string) int {
	value := cmp.Or(c.take(name), "0")
	n, err := strconv.Atoi(value)
	if err != nil {
		c.refuse(name, value, "must be a whole number")
	}
	return max(n, 0)
}

// version takes a version of TLS, which is 0 by default.
func (c *clientSettings) version(name string) uint16 {
	value := c.take(name)
	versions := map[string]uint16{
		"": 0, "tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11,
		"tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13,
	}
	version, ok := versions[strings.ToLower(value)]
	if !ok {
		c.refuse(name, value, "must be TLSv1, TLSv1.1, TLSv1.2 or TLSv1.3")
	}
	return version
}

func (c *clientSettings) refuse(name, value, why string) {
	c.err = cmp.Or(c.err, fmt.Errorf("%s=%s %s", name, value, why))
}

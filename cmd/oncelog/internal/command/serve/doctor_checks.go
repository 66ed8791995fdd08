package serve

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/security"
	"github.com/oncelog/oncelog/node/transport"
)

// checkDirectory also reports whether the node is running.
func (d *doctor) checkDirectory() (f Finding, running bool) {
	const check = "data directory"
	dir := d.node.DataDir
	err := d.node.CheckDirectory()
	running = errors.Is(err, node.ErrDirectoryInUse)
	if err != nil && !running {
		return found(FindingFailure, check, "%v", err), false
	}
	space, reserve, err := datadir.DiskSpace(existing(dir))
	if err != nil {
		return found(FindingFailure, check, "%v", err), running
	}
	result, free := checkSpace(space, reserve)
	if running {
		return found(result, check, "%s, its node is running, %s", dir, free), true
	}
	if name, _, _ := datadir.Identify(dir); name == "" {
		return found(result, check, "%s, new, %s", dir, free), false
	}
	if has, _ := datadir.HasJournal(dir); has {
		return found(result, check, "%s, data of %s with the journal of a crash, which the next start drains, %s",
			dir, d.node.Name, free), false
	}
	return found(result, check, "%s, data of %s, %s", dir, d.node.Name, free), false
}

// checkSpace checks the free space on a disk. It warns long before the reserve is reached, at the
// same size as the alert OncelogDiskFilling.
func checkSpace(free, reserve uint64) (result, text string) {
	text = english.Size(free) + " free"
	soon := 8 * reserve
	if reserve < 256<<20 { // a quarter of a small disk
		soon = 2 * reserve
	}
	switch {
	case free < reserve:
		return FindingFailure, fmt.Sprintf("%s: a node accepts no events below %s; free some space",
			text, english.Size(reserve))
	case free < soon:
		return FindingWarning, fmt.Sprintf("%s: running low; a node accepts no events below %s",
			text, english.Size(reserve))
	}
	return FindingOK, text
}

// existing returns the directory, or the nearest one above it that exists.
func existing(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

// checkDisk measures how long the disk takes for a write. A node waits this long for each batch.
func (d *doctor) checkDisk() Finding {
	const check, writes, slow = "disk", 200, 100 * time.Millisecond
	times, err := syncTimes(existing(d.node.DataDir), writes)
	if err != nil {
		return found(FindingFailure, check, "%v", err)
	}
	slices.Sort(times)
	p99 := times[writes*99/100]
	if p99 > slow {
		return found(FindingWarning, check, "fsync p99 %.1f ms over %d writes: slow, and a node waits for each write",
			ms(p99), writes)
	}
	return found(FindingOK, check, "fsync p99 %.1f ms over %d writes", ms(p99), writes)
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }

// syncTimes writes a file in pieces, and returns how long each piece took to reach the disk.
func syncTimes(dir string, writes int) (times []time.Duration, err error) {
	f, err := os.CreateTemp(dir, ".doctor-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	piece := make([]byte, 4096)
	for range writes {
		begin := time.Now()
		if _, err := f.Write(piece); err != nil {
			return nil, err
		}
		if err := f.Sync(); err != nil {
			return nil, err
		}
		times = append(times, time.Since(begin))
	}
	return times, nil
}

// checkSecurity reads the secret and the certificate in the same way as the node.
func (d *doctor) checkSecurity() Finding {
	config := d.node.Security
	if err := d.checkReadable(config.SecretFile); err != nil {
		return found(FindingFailure, "secret", "%v", err)
	}
	credentials, err := security.Open(config, slog.New(slog.DiscardHandler))
	if errors.Is(err, security.ErrSecret) {
		return found(FindingFailure, "secret", "%v", err)
	}
	if err != nil {
		return found(FindingFailure, "certificate", "%v", err)
	}
	for _, file := range []string{config.APICertFile, config.APIKeyFile} {
		if err := d.checkReadable(file); err != nil {
			return found(FindingFailure, "certificate", "%v", err)
		}
	}
	expires := credentials.CertificateExpires()
	warning := security.CheckMode(config.SecretFile)
	switch {
	case !expires.IsZero() && expires.Before(time.Now()):
		return found(FindingWarning, "certificate", "%s expired on %s: clients reject the node",
			config.APICertFile, expires.Format(time.DateOnly))
	case warning != "":
		return found(FindingWarning, "secret", "%s", warning)
	}
	return found(FindingOK, "secret", "%s", strings.Join(credentials.IDs(), " "))
}

// checkReadable returns an error if the node can't read a file that root can. The node runs as the
// owner of the data directory.
func (d *doctor) checkReadable(file string) error {
	info, err := os.Stat(file)
	if err != nil || os.Geteuid() != 0 {
		return nil //nolint:nilerr // Whoever reads the file reports that.
	}
	home, err := os.Stat(d.node.DataDir)
	if err != nil {
		return nil //nolint:nilerr // A new node can run as any user.
	}
	user, owner := home.Sys().(*syscall.Stat_t).Uid, info.Sys().(*syscall.Stat_t).Uid
	if user == 0 || user == owner || info.Mode()&0o044 != 0 {
		return nil
	}
	return fmt.Errorf("%s can't be read by user %d, who owns the data directory: chown %d %s",
		file, user, user, shellwords.Quote(file))
}

// checkPorts tries to listen on the node's ports. If the node is running, they must be in use by
// the node itself.
func (d *doctor) checkPorts(ctx context.Context, running bool) []Finding {
	findings := []Finding{
		d.checkPort(ctx, "HTTP port", d.node.HTTPAddr, false, running),
		d.checkPort(ctx, "Raft port", d.node.RaftAddr, false, running),
		d.checkPort(ctx, "gossip port", d.node.GossipAddr, true, running),
	}
	if d.pprofAddr != "" && !running {
		findings = append(findings, d.checkPort(ctx, "pprof port", d.pprofAddr, false, running))
	}
	return findings
}

func (d *doctor) checkPort(ctx context.Context, check, addr string, udp, running bool) Finding {
	err := transport.TryListen(ctx, addr, udp)
	switch {
	case err == nil && running:
		return found(FindingFailure, check, "%s: the node is running, but doesn't listen there", addr)
	case err == nil:
		return found(FindingOK, check, "%s is free", addr)
	case errors.Is(err, syscall.EADDRINUSE) && running && datadir.ListensAt(d.node.DataDir, addr):
		return found(FindingOK, check, "%s is in use by the node", addr)
	case errors.Is(err, syscall.EADDRINUSE):
		return found(FindingFailure, check, "%s is in use by another program: choose another port", addr)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return found(FindingFailure, check, "%s: this machine doesn't have the address", addr)
	}
	return found(FindingFailure, check, "%v", err)
}

// doctorTimeout limits each request to another node.
const doctorTimeout = 2 * time.Second

// checkClocks compares this machine's clock with that of each target.
func checkClocks(ctx context.Context, t cli.Targets, secrets security.Secrets) (findings []Finding) {
	// The client explains an invalid target without quoting its password.
	log, err := client.New(t.URLs())
	if err != nil {
		return []Finding{found(FindingFailure, "clock", "%v", t.Invalid(err))}
	}
	log.Close()
	for _, target := range t.URLs() {
		findings = append(findings, checkClock(ctx, t, secrets, target))
	}
	return findings
}

// checkClock compares this machine's clock with the clock of a node, to about a second.
func checkClock(ctx context.Context, t cli.Targets, secrets security.Secrets, target string) Finding {
	const check, tolerated = "clock", 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	if !strings.Contains(target, "://") {
		target = "http://" + target
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target+"/livez", nil)
	target = cli.RedactURL(target)
	if err != nil {
		return found(FindingFailure, check, "%v", err)
	}
	authority, err := t.Authority(secrets)
	if err != nil {
		return found(FindingFailure, check, "%v", err)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12}}
	defer transport.CloseIdleConnections()
	if trusted := x509.NewCertPool(); trusted.AppendCertsFromPEM(authority) {
		transport.TLSClientConfig.RootCAs, transport.TLSClientConfig.ServerName = trusted, security.APIName
	}
	res, err := (&http.Client{Transport: transport}).Do(req)
	if errors.As(err, new(x509.UnknownAuthorityError)) && len(secrets) > 0 {
		return found(FindingFailure, "secret", "%s has another secret: copy the file from that node", target)
	}
	if cli.IsOutOfTime(err) {
		return found(FindingWarning, check,
			"the certificate of %s isn't valid at this machine's time: run NTP on both, or renew it", target)
	}
	if err != nil {
		return found(FindingWarning, check, "not compared: %s: %v", target, errors.Unwrap(err))
	}
	defer func() { _ = res.Body.Close() }()
	theirs, err := http.ParseTime(res.Header.Get("Date"))
	if err != nil {
		return found(FindingWarning, check, "not compared: the response of %s has no time", target)
	}
	// The node leaves out the fraction of the second, which is half a second on average.
	off := time.Since(theirs.Add(time.Second / 2))
	if off.Abs() > tolerated {
		return found(FindingWarning, check, "%.0f s from %s: run NTP on both", off.Seconds(), target)
	}
	return found(FindingOK, check, "same time as %s", target)
}

// checkGossip tries to reach the gossip address of another node.
func checkGossip(ctx context.Context, secrets security.Secrets, addr string) Finding {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	conn, tcp := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if tcp == nil {
		tcp = conn.Close()
	}
	udp := reachUDP(secrets, addr)
	switch {
	case tcp == nil && udp == nil:
		return found(FindingOK, "gossip", "%s, TCP and UDP", addr)
	case errors.As(tcp, new(*net.DNSError)):
		return found(FindingFailure, "gossip", "%s: %v: check the name", addr, errors.Unwrap(tcp))
	case tcp == nil:
		return found(FindingFailure, "gossip",
			"%s responds over TCP, but not over UDP: open UDP, and check that both nodes have the same secret, "+
				"and that the node isn't frozen", addr) // its kernel would still accept connections
	case udp == nil:
		return found(FindingFailure, "gossip", "%s responds over UDP, but not over TCP: open TCP", addr)
	}
	return found(FindingFailure, "gossip", "%s doesn't respond: start the node, or open TCP and UDP", addr)
}

// reachUDP pings a gossip address over UDP, as nodes ping each other.
func reachUDP(secrets security.Secrets, addr string) error {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return err
	}
	config := memberlist.DefaultLANConfig()
	config.LogOutput = io.Discard
	config.ProbeInterval = doctorTimeout
	config.ProbeTimeout = doctorTimeout
	config.GossipVerifyIncoming = false // While a cluster gets its first secret, its nodes send plain text.
	if keys := secrets.GossipKeys(); len(keys) > 0 {
		if config.Keyring, err = memberlist.NewKeyring(keys, keys[0]); err != nil {
			return err
		}
	}
	// Without an address in the ping, the node responds to where the ping came from. This machine
	// may be behind NAT.
	config.AdvertiseAddr = "0.0.0.0"
	config.AdvertisePort = 0
	// This sends nothing, but finds out which of this machine's addresses to use.
	route, err := net.DialUDP("udp", nil, to)
	if err != nil {
		return err
	}
	self, _, err := net.SplitHostPort(route.LocalAddr().String())
	if err := errors.Join(err, route.Close()); err != nil {
		return err
	}
	for range 10 { // It takes a free TCP port, and the UDP port with the same number may be in use.
		config.Transport, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{self}, Logger: log.New(io.Discard, "", 0),
		})
		if err == nil {
			break
		}
	}
	if err != nil {
		return err
	}
	// Without room for more, the packet contains only the ping. Otherwise, it would also announce
	// this program as a node.
	config.UDPBufferSize = 0
	pinger, err := memberlist.Create(config)
	if err != nil {
		return err
	}
	_, err = pinger.Ping("", to)
	return errors.Join(err, pinger.Shutdown())
}

// checkInbox reports who can read the secret of an inbox. The settings of the inbox were checked
// before.
func (d *doctor) checkInbox(box *inbox.Inbox) Finding {
	check := "inbox " + box.Name
	info, err := os.Stat(box.SecretFile)
	if err != nil {
		return found(FindingFailure, check, "%v", err)
	}
	if err := d.checkReadable(box.SecretFile); err != nil {
		return found(FindingFailure, check, "%v", err)
	}
	warning := box.Warning()
	switch {
	case info.Mode()&0o007 != 0:
		return found(FindingWarning, check, "every user of this machine can read %s: chmod o= removes that",
			box.SecretFile)
	case warning != "":
		return found(FindingWarning, check, "%s", warning)
	}
	return found(FindingOK, check, "%s, secret in %s", box.Scheme, box.SecretFile)
}

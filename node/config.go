package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/internal/memory"
	"github.com/oncelog/oncelog/node/internal/pace"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/security"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// RaftProfile names a set of Raft's timeouts. All nodes of a cluster should have the same one.
type RaftProfile = consensus.RaftProfile

// The profiles. docs/architecture.md lists their timeouts.
const (
	RaftFast    = consensus.RaftFast
	RaftDefault = consensus.RaftDefault
	RaftSlow    = consensus.RaftSlow
)

// Timing contains the timeouts of a profile.
type Timing = consensus.Timing

// Config configures a node. Only DataDir is required.
type Config struct {
	// Name is the node's human-readable name. It must be unique in the cluster. Default "n1".
	Name string
	// DataDir is the directory for all of the node's data. The node creates it if necessary.
	DataDir string
	// HTTPAddr, RaftAddr and GossipAddr are the host:port pairs to listen on. With port 0, the
	// system chooses a free port. Defaults: 127.0.0.1 with ports 8080, 7000 and 7946.
	HTTPAddr   string
	RaftAddr   string
	GossipAddr string
	// DisableHTTP turns off the node's own HTTP listener, and makes it ignore HTTPAddr. [Node.Client] and
	// [Node.Handler] still work.
	DisableHTTP bool
	// Middleware, if set, wraps the handler of the HTTP API, for example to trace requests. It runs before
	// the API's checks. If it wraps the http.ResponseWriter, that wrapper needs an Unwrap method.
	Middleware func(http.Handler) http.Handler
	// AdvertiseHost is the host that other nodes use to reach this node. By default, they use the
	// host of each address above, which then can't be a wildcard such as 0.0.0.0.
	AdvertiseHost string
	// APINames are additional host names that clients may use for the HTTP API. The API always
	// accepts IP addresses, localhost, the advertised host and the machine's name. See
	// [httpapi.Config].
	APINames []string
	// Inboxes receive webhooks. Configure the same inboxes on all nodes.
	Inboxes []httpapi.Inbox
	// RaftAdvertise is the host:port that other nodes connect to instead of RaftAddr, for example a
	// proxy's address.
	RaftAdvertise string
	// Security contains the cluster's secret. Without a secret, the node listens on loopback only,
	// unless Security.Insecure is set.
	Security security.Config
	// BootstrapExpect is the number of new nodes that form a new cluster together, up to
	// [MaxFounders]. With 0, the node waits until an existing cluster adds it. The default is 1
	// without Join addresses and 0 with them. A node that already belongs to a cluster ignores this
	// field.
	BootstrapExpect int
	// Join lists gossip addresses of other nodes.
	Join []string
	// MaxVoters is 3, 5 or 7 for a cluster whose members come and go; 5 is recommended. The votes then move from
	// members that stop or fall silent to running ones. Further members are stand-bys: they have all events and
	// serve all requests, but don't vote. If the members' values differ, the leader's applies. By default, every
	// member votes.
	MaxVoters int
	// FailureZone names the nodes that may fail together. With MaxVoters, the votes are spread over the zones.
	FailureZone string
	// NonVoting keeps this node from getting a vote, for example in a distant region. It needs Join.
	NonVoting bool
	// ForgetAfter is how long a member without a vote can be silent before the leader removes it, at least 10 s. With
	// MaxVoters, the default is an hour. Otherwise, or with a negative value, no member is forgotten.
	ForgetAfter time.Duration
	// Temporary is for a test's node, whose data is thrown away. It starts without the second in which
	// a related log could call it, so it must have neither the data nor the address of any log's member.
	// DataDir must be empty. The node must also be alone, with port 0 in RaftAddr and GossipAddr, unless
	// its ClusterName begins with "temporary-".
	Temporary bool
	// ClusterName keeps clusters apart: new nodes only form or join a cluster with the same name. A
	// data directory keeps its cluster name. By default, there is no name.
	ClusterName string
	// RequestTimeout bounds a request that has no shorter deadline. Default 10 s.
	RequestTimeout time.Duration
	// IdleTimeout is how long a client's connection stays open between two requests, or between two lines of a
	// stream. It must exceed the time that a load balancer keeps idle connections. Default 5 min.
	IdleTimeout time.Duration
	// ShutdownDelay is how long [Node.Close] keeps serving while GET /readyz fails, so that a load balancer
	// can notice that. A node without a leader isn't ready anyway, and doesn't wait. By default, there is no delay.
	ShutdownDelay time.Duration
	// QueueBytes bounds the events waiting to be stored, in bytes as stored. Publishers get an
	// [oncelog.ErrQueueFull] above this limit, but small requests get a 64th more. The minimum is 34 MiB,
	// which the largest request may need. Default 64 MiB.
	QueueBytes int64
	// CacheBytes is the size of the store's block cache, at least 1 MiB. FilterBytes is the size of
	// the filter that recognizes new rows of meters, at least 64 KiB; allow 1 MiB per million rows.
	// MemTableBytes is the size of one memtable, 1 MiB to 1 GiB; there can be three at a time. Each
	// defaults to 16 MiB.
	CacheBytes    int64
	FilterBytes   int64
	MemTableBytes int64
	// KeyCacheBytes is the most memory for recognizing duplicates, which takes about 1.5 bytes for each event
	// that was ever stored. The default is a quarter of the machine's or container's memory, or less if
	// GOMEMLIMIT leaves less.
	KeyCacheBytes int64
	// RowCacheBytes is the most memory for the rows of meters that are in use; allow 40 MiB per million
	// rows. Balances get a second cache of this size, and need about 150 MiB per million. The default is a
	// sixteenth of the machine's or container's memory, or less if GOMEMLIMIT and the key cache leave less,
	// but always from 128 MiB to 1 GiB.
	RowCacheBytes int64
	// RaftProfile chooses Raft's timeouts. Default RaftDefault.
	RaftProfile RaftProfile
	// Timing overrides the profile's timeouts unless it is zero.
	Timing Timing
	// DisableSlowHandover makes this node keep leading even if another voter would be much faster. The status still
	// reports slow nodes.
	DisableSlowHandover bool
	// When the Raft log has grown by SnapshotBytes, the node flushes the store and truncates the
	// log. It keeps about TrailingBytes of the log for followers that are behind. Defaults 16 MiB
	// and 48 MiB. The log is mapped into memory, so most of it counts toward the process's memory.
	SnapshotBytes int64
	TrailingBytes int64
	// DisableJournal makes each commit go straight to raft.db, with two syncs instead of one. Versions up to
	// 0.7.0 can then open the directory even after a crash.
	DisableJournal bool
	// CatchUpBytes is the most disk space for the entries that an absent member still needs, so that it gets
	// no full copy of the store when it returns. They never take more than a quarter of the free space. With
	// a negative value, the log only keeps TrailingBytes. Default 1 GiB.
	CatchUpBytes int64
	// BackupTo is where the leader keeps copying the log: a [place.Directory] or a bucket, the same on all
	// nodes. [Restore] brings back any moment from there. By default, there are no such backups.
	BackupTo place.Place
	// BackupEvery is how often new changes are copied. Default 10 s.
	BackupEvery time.Duration
	// BackupKeep is how far back you can restore. With a negative value, nothing is deleted. Default 7 days.
	BackupKeep time.Duration
	// BackupFullEvery is the longest time between two full backups. Default and minimum: a day.
	BackupFullEvery time.Duration
	// DisableBackupVerify keeps the leader from reading the segments back daily, and a full backup weekly.
	DisableBackupVerify bool
	// DiskReserve is a threshold for free disk space, in bytes. Below it, the node rejects events
	// with an [oncelog.ErrDiskFull] and hands over leadership. The default is a quarter of the disk, at most 256 MiB.
	DiskReserve int64
	// MaxTopics bounds the number of topics. Events that would create more topics are rejected with
	// an [oncelog.ErrInvalid]. Each topic uses about 600 bytes of memory on every node. Default
	// 100,000.
	MaxTopics int
	// Index lists up to four fields, such as "customer". A query with a condition FIELD=VALUE on one of them
	// skips the other events. The node builds the index in the background, and it changes no result.
	Index []string
	// Columns lists up to 16 fields that the node also keeps as columns. A total that needs no other fields reads
	// those instead of the events. The node builds the columns in the background, and they change no result.
	Columns []string
	// Version is the program's version, as shown to other nodes and to people.
	Version string
	// Logger receives the node's output. By default, it is discarded.
	Logger *slog.Logger
	// Clock returns the time that a leader stamps on events, and the current time for balances and
	// queries. Default time.Now.
	Clock func() time.Time
	// TestClock, if set, is the clock that all nodes of a test's cluster share. Advancing it deletes data, so the node's
	// first start must be Temporary and have this same clock. It rules out Clock, ClusterName and backups.
	TestClock *TestClock
	// MayLoseReplies turns on POST /test/lose-next-reply. It needs a Temporary node that is alone.
	MayLoseReplies bool
	// Network, if set, replaces the system's network for the node's ports and its connections to other nodes. It's
	// for tests inside synctest.Test, where package clustertest sets it. All hosts must be IP addresses.
	Network gossip.Network

	// The remaining fields are for tests. free returns the free disk space, disk wraps the file of
	// the Raft log, appends wraps the log that Raft sees, and store changes the store's options.
	free    func() (uint64, error)
	disk    func(raftlog.Store) raftlog.Store
	appends func(*raftlog.Log) raft.LogStore
	store   func(*store.Options)
	// journal changes the configuration of the Raft log's journal.
	journal func(*journal.Config)
	// purgePause and purgePatience are the eraser's Pause and Patience.
	purgePause, purgePatience time.Duration
	// lastCopyTimeout replaces the constant of that name.
	lastCopyTimeout time.Duration
	// startsEarly skips the wait for calls from related logs. stableTime sets membership.Cluster.StableTime.
	startsEarly bool
	stableTime  time.Duration
}

func (c Config) withDefaults() Config {
	c.Name = cmp.Or(c.Name, "n1")
	c.HTTPAddr = cmp.Or(c.HTTPAddr, "127.0.0.1:8080")
	c.RaftAddr = cmp.Or(c.RaftAddr, "127.0.0.1:7000")
	c.GossipAddr = cmp.Or(c.GossipAddr, "127.0.0.1:7946")
	if len(c.Join) == 0 {
		c.BootstrapExpect = cmp.Or(c.BootstrapExpect, 1)
	}
	if c.MaxVoters > 0 {
		c.ForgetAfter = cmp.Or(c.ForgetAfter, DefaultForgetAfter)
	}
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 10*time.Second)
	c.QueueBytes = cmp.Or(c.QueueBytes, 64<<20)
	c.RaftProfile = cmp.Or(c.RaftProfile, RaftDefault)
	if timing, err := c.RaftProfile.Timing(); err == nil {
		c.Timing = cmp.Or(c.Timing, timing)
		// A program may take a profile's timeouts, and only shorten the heartbeat.
		if c.Timing.Lease == timing.Lease {
			c.Timing.Lease = min(timing.Lease, c.Timing.Heartbeat)
		}
	}
	c.KeyCacheBytes = cmp.Or(c.KeyCacheBytes, memory.ForKeys())
	c.RowCacheBytes = cmp.Or(c.RowCacheBytes, memory.ForRows(c.KeyCacheBytes))
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 16<<20)
	c.TrailingBytes = cmp.Or(c.TrailingBytes, 48<<20)
	c.CatchUpBytes = cmp.Or(c.CatchUpBytes, 1<<30)
	c.BackupEvery = cmp.Or(c.BackupEvery, 10*time.Second)
	c.BackupFullEvery = cmp.Or(c.BackupFullEvery, 24*time.Hour)
	c.BackupKeep = cmp.Or(c.BackupKeep, 7*24*time.Hour)
	c.lastCopyTimeout = cmp.Or(c.lastCopyTimeout, lastCopyTimeout)
	c.MaxTopics = cmp.Or(c.MaxTopics, 100_000)
	c.purgePause = cmp.Or(c.purgePause, time.Minute)
	c.purgePatience = cmp.Or(c.purgePatience, time.Hour)
	c.Version = cmp.Or(c.Version, "devel")
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.TestClock != nil {
		c.Clock = c.TestClock.Now
		c.ClusterName = c.TestClock.clusterName
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.appends == nil {
		c.appends = func(l *raftlog.Log) raft.LogStore { return l }
	}
	if c.store == nil {
		c.store = func(*store.Options) {}
	}
	return c
}

func (c Config) paceScale() pace.Scale { return pace.ScaleOf(c.Timing.Heartbeat) }

// ErrConfig means that a configuration is invalid. The error names the setting.
var ErrConfig = errors.New("bad configuration")

// validate returns nil, or an ErrConfig that names the invalid field and its requirement.
func (c Config) validate() error {
	if err := c.check(); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if err := c.checkVotes(); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if c.BackupEvery < 0 {
		return fmt.Errorf("%w: backup-every %s: must be positive", ErrConfig, c.BackupEvery)
	}
	if c.BackupFullEvery < 24*time.Hour {
		return fmt.Errorf("%w: backup-full-every %s: must be at least a day", ErrConfig, c.BackupFullEvery)
	}
	if _, err := query.NewIndexFields(c.Index); err != nil {
		return fmt.Errorf("%w: index: %w", ErrConfig, err)
	}
	if err := query.CheckColumns(c.Columns); err != nil {
		return fmt.Errorf("%w: columns: %w", ErrConfig, err)
	}
	return nil
}

func (c Config) check() error {
	if c.DataDir == "" {
		return errors.New("data directory: is required")
	}
	if err := datadir.CheckName(c.Name); err != nil {
		return err
	}
	if c.AdvertiseHost != "" && !transport.Reachable(c.AdvertiseHost) {
		return fmt.Errorf("advertise host %q: must be a name or an IP address where others reach this node, "+
			"without a port", c.AdvertiseHost)
	}
	used := make(map[string]string)
	for _, a := range c.listenAddrs() {
		if other := used[a.addr]; other != "" && !strings.HasSuffix(a.addr, ":0") {
			return fmt.Errorf("%s address %q: is the %s address too; choose another port", a.what, a.addr, other)
		}
		used[a.addr] = a.what
		if err := transport.CheckAddr(a.addr, c.AdvertiseHost); err != nil {
			return fmt.Errorf("%s address %q: %w", a.what, a.addr, err)
		}
		if err := c.Security.CheckAddr(a.what+" address", a.addr); err != nil {
			return err
		}
	}
	if c.ClusterName != "" {
		if err := datadir.CheckName(c.ClusterName); err != nil {
			return fmt.Errorf("%w: ClusterName: %w", ErrConfig, err)
		}
	}
	for _, name := range c.APINames {
		if err := httpapi.CheckName(name); err != nil {
			return fmt.Errorf("API name %q: %w", name, err)
		}
	}
	for _, a := range c.Join {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return fmt.Errorf("join address %q: %w", a, err)
		}
	}
	if _, _, err := net.SplitHostPort(c.RaftAdvertise); c.RaftAdvertise != "" && err != nil {
		return fmt.Errorf("advertised Raft address %q: %w", c.RaftAdvertise, err)
	}
	if _, err := c.RaftProfile.Timing(); err != nil {
		return err
	}
	if err := c.Timing.Check(); err != nil {
		return err
	}
	switch {
	case c.BootstrapExpect < 0 || c.BootstrapExpect > MaxFounders:
		return fmt.Errorf("bootstrap-expect %d: must be 1 to %d, or 0 to found no cluster",
			c.BootstrapExpect, MaxFounders)
	case c.BootstrapExpect == 1 && len(c.Join) > 0:
		return errors.New("bootstrap-expect 1 with join addresses: " +
			"a node that founds a cluster alone would join no other; leave one of them out")
	case c.Temporary && !c.isUnrelated():
		return errors.New("a temporary node: must be alone, with an empty directory and port 0 for Raft and gossip")
	case c.MayLoseReplies && !c.isOnlyTestNode():
		return errors.New("MayLoseReplies: needs a Temporary node that is alone")
	case c.QueueBytes < minQueueBytes:
		return fmt.Errorf("queue of %d bytes: must be at least %d", c.QueueBytes, minQueueBytes)
	case c.SnapshotBytes < 0 || c.TrailingBytes < 0:
		return fmt.Errorf("snapshot of %d and trailing log of %d bytes: must be positive",
			c.SnapshotBytes, c.TrailingBytes)
	case c.DiskReserve < 0:
		return fmt.Errorf("disk reserve of %d bytes: must be positive", c.DiskReserve)
	case c.MaxTopics < 0:
		return fmt.Errorf("%d topics: must be 1 or more", c.MaxTopics)
	case c.RequestTimeout < 0:
		return fmt.Errorf("request timeout %s: must be positive", c.RequestTimeout)
	case c.IdleTimeout < 0:
		return fmt.Errorf("idle-timeout %s: must be positive", c.IdleTimeout)
	case c.ShutdownDelay < 0:
		return fmt.Errorf("shutdown-delay %s: must not be negative", c.ShutdownDelay)
	}
	return nil
}

// listenAddr is an address that a node listens on.
type listenAddr struct {
	what, addr string
	alsoUDP    bool
}

func (c Config) listenAddrs() []listenAddr {
	forNodes := []listenAddr{{"Raft", c.RaftAddr, false}, {"gossip", c.GossipAddr, true}}
	if c.DisableHTTP {
		return forNodes
	}
	return append([]listenAddr{{"HTTP", c.HTTPAddr, false}}, forNodes...)
}

func (c Config) isOnlyTestNode() bool { return c.Temporary && c.BootstrapExpect == 1 }

// isUnrelated reports whether the node can't be meant as a part of an existing log.
func (c Config) isUnrelated() bool {
	files, err := os.ReadDir(c.DataDir)
	if err != nil || len(files) > 0 {
		return false
	}
	// Logs with different names are never related.
	if strings.HasPrefix(c.ClusterName, "temporary-") {
		return true
	}
	return c.BootstrapExpect == 1 && c.RaftAdvertise == "" &&
		strings.HasSuffix(c.RaftAddr, ":0") && strings.HasSuffix(c.GossipAddr, ":0")
}

// MaxFounders is the highest valid BootstrapExpect.
const MaxFounders = 7

// minQueueBytes is the space that a request of the maximum size may need.
const minQueueBytes = oncelog.MaxBodyBytes + 2<<20

// advertised returns the address that others use to reach a listener, given its configured and its
// bound address.
func (c Config) advertised(configured string, bound net.Addr) string {
	host, _, _ := net.SplitHostPort(configured)
	if c.AdvertiseHost != "" {
		host = c.AdvertiseHost
	}
	_, port, _ := net.SplitHostPort(bound.String())
	return net.JoinHostPort(host, port)
}

package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/security"
)

// Options configures a cluster. Only Dir is required.
type Options struct {
	// Nodes is the number of nodes that found the cluster, 1 to 7. They are named n1, n2 and so on.
	// The default is 3.
	Nodes int
	// Joiners is the number of additional nodes, whose names continue the sequence. A joiner joins
	// the cluster when [Node.Start] first starts it.
	Joiners int
	// MaxVoters lets the votes move between the nodes, as in [node.Config]. Set it if you use [Cluster.Retire].
	MaxVoters int
	// Zones are the nodes' failure zones. n1 is in the first, n2 in the second, and so on, in a circle.
	Zones []string
	// Dir is the directory for the nodes' data and output: Dir/n1 and Dir/n1.log, and so on. It's
	// created if it doesn't exist. The nodes use the data that is already there. If an earlier cluster has
	// added or retired nodes there, the nodes that it ended with take the place of Nodes and Joiners.
	Dir string
	// HTTPPort, RaftPort and GossipPort are n1's ports on 127.0.0.1. Each further node uses the
	// next port, but an added node takes over the HTTP port of a retired one. With 0, each node gets a free port.
	HTTPPort   int
	RaftPort   int
	GossipPort int
	// Links puts a proxy in front of each node's Raft port, so that [Cluster.Links] can break the
	// connections between the nodes.
	Links bool
	// SecretFile is the file with the cluster's secret, as for "oncelog serve". It can't be
	// combined with Links, whose proxies must read what the nodes send.
	SecretFile string
	// PlainAPI makes the nodes serve HTTP even if there is a secret, as "serve --api-tls off" does.
	PlainAPI bool
	// Pprof makes each process serve its profiles at [Addresses.Pprof].
	Pprof bool
	// RaftProfile selects Raft's timeouts, as in [node.Config].
	RaftProfile node.RaftProfile
	// SlowHandover lets a leader that is much slower than another node hand over, as in production. By default, a
	// busy machine doesn't take a test's leader away.
	SlowHandover bool
	// Columns lists the fields that each node keeps as columns, as in [node.Config].
	Columns []string
	// Config is a configuration file that each process reads, as with "serve --config". The other
	// options take precedence.
	Config string
	// Configure, if set, can change the settings of a node in this process before each of its starts. It
	// must keep the name, the directory, the addresses and the secret.
	Configure func(*node.Config)
	// Timeout limits each wait, in addition to its context. The default is 30 s.
	Timeout time.Duration
	// OnFailure, if set, is called when a node ends unexpectedly. It must not start or stop a node.
	OnFailure func(Failure)

	// hosts, if set, replaces the system's network. ip is the nodes' address there.
	hosts launch.Hosts
	ip    string
}

// Failure describes a node that ended unexpectedly.
type Failure struct {
	Node *Node
	// PID is the process id, or 0 for a node in this process.
	PID int
	Err error
}

// ErrOptions means that an option is invalid.
var ErrOptions = errors.New("cluster: cannot be started")

const (
	// MaxNodes is the largest number of nodes that a cluster can begin with.
	MaxNodes       = node.MaxFounders
	defaultTimeout = 30 * time.Second
)

func (o Options) withDefaults() Options {
	o.Nodes = cmp.Or(o.Nodes, 3)
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	return o
}

// all returns the number of nodes, including joiners.
func (o Options) all() int { return o.Nodes + o.Joiners }

func (o Options) validate() error {
	switch {
	case o.Nodes < 1 || o.Nodes > MaxNodes:
		return fmt.Errorf("%w: %d nodes; 1 to %d are possible", ErrOptions, o.Nodes, MaxNodes)
	case o.Joiners < 0 || o.all() > MaxNodes:
		return fmt.Errorf("%w: %d nodes and %d to join; %d in all are possible",
			ErrOptions, o.Nodes, o.Joiners, MaxNodes)
	case o.Dir == "":
		return fmt.Errorf("%w: a data directory is required", ErrOptions)
	case o.Links && o.SecretFile != "":
		return fmt.Errorf("%w: Links with a SecretFile: the proxies cannot read what the nodes send", ErrOptions)
	case o.Timeout < 0:
		return fmt.Errorf("%w: a time-out of %s", ErrOptions, o.Timeout)
	}
	return nil
}

// checkDirs returns an error if a node is running in one of the directories, or if their data
// belongs to different clusters or other nodes. Without this check, the nodes would be started
// anyway, and only their output would show what is wrong.
func (o Options) checkDirs(seats []seat) error {
	var first string
	var cluster uuid.UUID
	for _, s := range seats {
		path := filepath.Join(o.Dir, nodeName(s.index))
		name, id, err := datadir.Identify(path)
		switch {
		case err != nil:
			return err
		case name != "" && name != nodeName(s.index):
			return fmt.Errorf("%w: %s belongs to node %q", node.ErrForeignDirectory, path, name)
		case id == uuid.Nil:
			continue
		case cluster != uuid.Nil && cluster != id:
			return fmt.Errorf("%w: %s and %s belong to different clusters", node.ErrForeignDirectory, first, path)
		}
		first, cluster = path, id
	}
	return nil
}

// createDir creates the directory if it does not exist, and checks that it is writable.
func createDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".probe-*")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// moveBehindProxy leaves the node's Raft port to a proxy, and gives the node a free port instead. Raft
// remembers the members' addresses, so a proxy on a new port would be bypassed in a directory that was
// first used without links.
func moveBehindProxy(s *launch.Spec) error {
	var held listeners
	defer held.close()
	port, err := held.takeFree("port behind the proxy of " + s.Name)
	if err != nil {
		return err
	}
	s.RaftAdvertise = s.RaftAddr
	s.RaftAddr = local(port)
	return nil
}

// complete validates the options, and returns them with their defaults.
func (o Options) complete() (Options, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return o, err
	}
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return o, fmt.Errorf("data directory: %w", err)
	}
	o.Dir = dir
	if o.hosts != nil {
		o.ip = simulatedIP()
	}
	return o, nil
}

// specs returns the configuration of each node that a cluster begins with.
func (o Options) specs(binary string) ([]launch.Spec, error) {
	seats, err := readRoster(o.Dir)
	if err != nil {
		return nil, err
	}
	founders := len(seats)
	if founders == 0 {
		seats, founders = seatsOf(o.all()), o.Nodes
	}
	if err := o.checkDirs(seats); err != nil {
		return nil, err
	}
	addrs, err := o.addresses(seats)
	if err != nil {
		return nil, err
	}
	if err := createDir(o.Dir); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	specs := make([]launch.Spec, len(seats))
	for i, a := range addrs {
		s, err := o.spec(binary, seats[i].index, a)
		if err != nil {
			return nil, err
		}
		if i < founders {
			s.BootstrapExpect = min(founders, MaxNodes)
		}
		for j, other := range addrs[:founders] {
			if j != i {
				s.Join = append(s.Join, other.Gossip)
			}
		}
		specs[i] = s
	}
	return specs, nil
}

// spec returns a node's configuration, except for how it finds the others.
func (o Options) spec(binary string, index int, a Addresses) (launch.Spec, error) {
	s := launch.Spec{Binary: binary, File: o.Config, Pprof: a.Pprof, Hosts: o.hosts, Config: node.Config{
		Name: nodeName(index), HTTPAddr: a.HTTP, RaftAddr: a.Raft, GossipAddr: a.Gossip,
		RaftProfile: o.RaftProfile, Security: security.Config{SecretFile: o.SecretFile, PlainAPI: o.PlainAPI},
		Columns: o.Columns, DisableSlowHandover: !o.SlowHandover, MaxVoters: o.MaxVoters,
	}}
	if len(o.Zones) > 0 {
		s.FailureZone = o.Zones[index%len(o.Zones)]
	}
	s.DataDir = filepath.Join(o.Dir, s.Name)
	s.LogPath = s.DataDir + ".log"
	if !o.Links {
		return s, nil
	}
	err := moveBehindProxy(&s)
	return s, err
}

func nodeName(i int) string { return fmt.Sprintf("n%d", i+1) }

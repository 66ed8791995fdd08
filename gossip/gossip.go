package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/oncelog/oncelog"
)

// leaveTimeout limits how long Leave takes.
const leaveTimeout = 5 * time.Second

// maxAnnouncements limits the attempts at one update, so that a flood of suspicions can't block the caller.
const maxAnnouncements = 1000

// ErrClosed is returned after Leave or Close.
var ErrClosed = errors.New("gossip: closed")

// Gossip is a running node. Its methods are safe for concurrent use.
type Gossip struct {
	// list is only replaced by the joiner's goroutine, while it holds mu. conf is what list was started with.
	list      atomic.Pointer[instance]
	conf      memberlist.Config
	transport *transport
	// locator is nil if the node advertises the address that it listens on.
	locator *locator
	limit   *logLimit
	keys    *memberlist.Keyring
	dir     *directory
	addr    string
	changed chan struct{}
	joiner  *joiner

	// stop ends the joiner, and joining waits for it.
	stop    context.CancelFunc
	joining sync.WaitGroup

	// mu serializes SetMeta, Leave, Close and moves. memberlist does not allow concurrent updates, nor a
	// leave after its shutdown.
	mu sync.Mutex
	// left and closed report whether Leave and Close were called. mu guards them.
	left, closed bool
}

// Start listens, and contacts the addresses of cfg.Join in the background. If none of them
// responds, that isn't an error: the node keeps trying. Start returns an error if the metadata is
// invalid ([ErrMeta]), or if it can't listen.
func Start(cfg Config) (*Gossip, error) {
	if err := cfg.Meta.validate(); err != nil {
		return nil, err
	}
	cfg.BindAddr = cmp.Or(cfg.BindAddr, "127.0.0.1:7946")
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	limit := &logLimit{log: cfg.Logger}
	t, err := listen(cfg, log.New(limit, "", 0))
	if err != nil {
		return nil, err
	}
	g, err := create(cfg, t, limit)
	if err != nil {
		return nil, errors.Join(err, t.Shutdown())
	}
	return g, nil
}

// create starts a node with an open transport. If it fails, the caller closes the transport.
func create(cfg Config, t *transport, limit *logLimit) (*Gossip, error) {
	conf, err := cfg.memberlist(t)
	if err != nil {
		return nil, err
	}
	conf.Logger = log.New(limit, "", 0)
	g := &Gossip{
		transport: t, locator: cfg.locator(t), limit: limit, keys: conf.Keyring, dir: &directory{self: cfg.Meta},
		addr: t.bound.String(), changed: make(chan struct{}, 1),
	}
	if err := g.startInstance(*conf); err != nil {
		return nil, err
	}
	g.joiner = &joiner{
		list:      &g.list,
		seeds:     cfg.Join,
		bound:     netip.AddrPortFrom(t.bound.AddrPort().Addr().Unmap(), t.bound.AddrPort().Port()),
		lookUp:    lookUpAll,
		move:      g.followHost,
		interval:  cmp.Or(cfg.RejoinInterval, rejoinInterval),
		dir:       g.dir,
		log:       cfg.Logger,
		contacted: make(chan struct{}),
		retry:     make(chan struct{}, 1),
	}
	if cfg.lookUp != nil {
		g.joiner.lookUp = cfg.lookUp
	}
	for _, seed := range cfg.Join {
		g.joiner.silentSeeds = append(g.joiner.silentSeeds, attempt{target: seed, addr: seed, err: errUntried})
	}
	ctx, stop := context.WithCancel(context.Background())
	g.stop = stop
	g.joining.Go(func() { g.joiner.run(ctx) })
	return g, nil
}

// Addr returns the node's listen address, host:port.
func (g *Gossip) Addr() string { return g.addr }

// AdvertisedAddr returns the host:port at which the other nodes reach this one.
func (g *Gossip) AdvertisedAddr() string { return g.list.Load().addr }

// Introduce makes the node contact another one at addr, which the caller has learned elsewhere. It
// doesn't wait.
func (g *Gossip) Introduce(addr string) { g.joiner.introduce(addr) }

// Changed receives a value after the members have changed. Only one goroutine may read it. One
// value can stand for several changes, so read all members again.
func (g *Gossip) Changed() <-chan struct{} { return g.changed }

// Asked is closed when every address of Config.Join was tried once. Before that, don't rely on
// NameTaken.
func (g *Gossip) Asked() <-chan struct{} { return g.joiner.contacted }

// Members returns all known nodes, including this one, sorted by id. Nodes that failed or left are
// included until they are forgotten.
func (g *Gossip) Members() []Member { return g.dir.list() }

// Lookup returns the node with the given id.
func (g *Gossip) Lookup(id string) (Member, bool) { return g.dir.lookup(id) }

// Foreign returns the last nodes of other clusters that this node heard of.
func (g *Gossip) Foreign() []Member { return g.dir.others() }

// NameTaken returns another live node with the given name.
func (g *Gossip) NameTaken(name string) (Member, bool) {
	self := g.dir.local().ID
	for _, m := range g.dir.list() {
		if m.Name == name && m.ID != self && m.Status == oncelog.Alive {
			return m, true
		}
	}
	return Member{}, false
}

// Twin returns the last node this node heard of that uses its id at another address. That can be
// this node itself, at an earlier address.
func (g *Gossip) Twin() (Member, bool) {
	g.dir.mu.Lock()
	defer g.dir.mu.Unlock()
	return g.dir.twin, g.dir.twin.ID != ""
}

// Forget removes a node that isn't alive. If the node returns, it's listed again.
func (g *Gossip) Forget(id string) {
	if g.dir.forget(id) {
		notify(g.changed)
	}
}

// SetCluster tells the other nodes which cluster this node belongs to. It returns the same errors
// as SetMeta.
func (g *Gossip) SetCluster(id string) error {
	return g.SetMeta(func(m *Meta) { m.ClusterID = id })
}

// SetMeta changes this node's metadata, except the ID, without waiting for the other nodes. If the
// new metadata is invalid, SetMeta returns an [ErrMeta] and changes nothing. After Leave or Close,
// it returns [ErrClosed].
func (g *Gossip) SetMeta(update func(*Meta)) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || g.left {
		return ErrClosed
	}
	self := g.dir.local()
	id := self.ID
	update(&self)
	if self.ID != id {
		return fmt.Errorf("%w: ID may not change", ErrMeta)
	}
	if err := self.validate(); err != nil {
		return err
	}
	g.dir.setLocal(self)
	g.announce(func(own Member) bool { return own.Meta == self })
	notify(g.changed)
	return nil
}

// announce gives memberlist this node's new metadata, until the node's own entry is current. memberlist
// silently drops an update if it refutes a suspicion at the same time, and keeps spreading the old metadata.
func (g *Gossip) announce(isCurrent func(own Member) bool) {
	for range maxAnnouncements {
		// The only possible error is a timeout. By then the update is queued, and each full exchange
		// includes it anyway.
		_ = g.list.Load().UpdateNode(time.Nanosecond)
		if own, _ := g.dir.lookup(g.dir.local().ID); isCurrent(own) {
			return
		}
	}
}

// Leave announces that this node leaves on purpose. It waits until the message is sent, but no
// longer than 5 s or ctx's deadline. Call Close afterwards.
func (g *Gossip) Leave(ctx context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || g.left {
		return ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	timeout := leaveTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline))
	}
	g.left = true
	g.stop()
	// memberlist reports a leave like a failure, so announce it in the metadata first.
	g.dir.setLeaving()
	g.announce(func(own Member) bool { return own.Status == oncelog.Left })
	// Unlike announce, this update waits until it was sent.
	err := errors.Join(g.list.Load().UpdateNode(timeout/2), g.list.Load().Leave(timeout/2))
	if err != nil {
		return fmt.Errorf("gossip: leave: %w", err)
	}
	return nil
}

// Close stops the node without an announcement, as for a restart. Unless you called Leave before,
// the other nodes consider it failed. When Close returns, the node's own goroutines have ended;
// memberlist's end within 3 s.
func (g *Gossip) Close() error {
	defer g.joining.Wait() // without mu, which the joiner needs for a move
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil
	}
	g.closed = true
	g.stop()
	// Shutdown also ends an exchange that the joiner is waiting for.
	return errors.Join(g.transport.Shutdown(), g.list.Load().Shutdown())
}

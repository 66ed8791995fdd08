//go:build long

package packages

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/security"
)

// tokenUser starts clients that publish and consume with a token.
type tokenUser struct {
	*testing.T
	nodes     nodes
	authority []byte
	token     string
}

func (u tokenUser) connect(targets []string, options ...client.Option) *client.Client {
	log, err := client.New(targets, append(options,
		client.WithAuthority(u.authority), client.WithToken(u.token), client.WithTimeout(patience/2))...)
	require.NoError(u, err)
	u.Cleanup(log.Close)
	return log
}

// start starts a client with a worker in each language. Each function publishes an event, and waits until the
// worker has it.
func (u tokenUser) start(targets []string) (rounds []func()) {
	for _, d := range drivers {
		s := newScene(u.T, d, u.nodes)
		log := s.driver.call("client", obj{"ONCELOG_TOKEN": u.token},
			with{"targets": targets, "ca_file": writeFile(u.T, string(u.authority)), "timeout": (patience / 2).Seconds()}).object()
		worker := s.driver.call("worker", log.id, s.name, with{"topics": []string{s.name}, "lease_seconds": 2}).object()
		u.Cleanup(func() { worker.call("stop").ok() })
		rounds = append(rounds, func() {
			id := decode[struct{ ID uint64 }](u, log.call("publish", s.name, obj{}).stores().Result).ID
			for taken := uint64(0); taken < id; {
				taken = decode[struct{ ID uint64 }](u, worker.call("take").ok().Result).ID
				worker.call("finish", "").ok()
			}
		})
	}
	return append(rounds, u.startGo(targets))
}

func (u tokenUser) startGo(targets []string) func() {
	s := newScene(u.T, drivers[0], u.nodes)
	log := u.connect(targets)
	var taken sync.Map
	var working sync.WaitGroup
	u.Cleanup(working.Wait)
	working.Go(func() {
		consumer, err := log.Consumer(u.Context(), s.name, oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{s.name}, Lease: 2 * time.Second})
		if err == nil {
			err = consumer.Run(u.Context(), func(_ context.Context, e client.Delivery) error {
				taken.Store(e.ID, true)
				return nil
			})
		}
		assert.NoError(u, err)
	})
	events := 0
	return func() {
		events++
		receipt, err := log.Publish(u.Context(), goEvent(s.name, events))
		require.NoError(u, err)
		s.await("the Go worker", func() bool {
			_, ok := taken.Load(receipt.ID)
			return ok
		})
	}
}

func TestTokensWorkWhileEachNodeIsReplaced(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "cluster.secret")
	_, err := security.Create(file)
	require.NoError(t, err)
	secrets, err := security.Read(file)
	require.NoError(t, err)
	n := ownNodes(t, cluster.Options{SecretFile: file})
	token, err := n.log.CreateToken(t.Context(), access.Settings{Name: "shop", Can: []access.Right{access.Publish, access.Consume}})
	require.NoError(t, err)
	u := tokenUser{t, n, secrets.APIAuthorities(), token.Text}
	rounds := u.start(n.Targets())
	work := func() {
		for _, round := range rounds {
			round()
		}
	}
	for i, node := range n.Nodes() {
		work()
		require.NoError(t, node.Kill())
		require.NoError(t, os.RemoveAll(node.Dir()))
		// While the others are frozen, the new node certainly stays empty.
		others := n.Alive()
		for _, other := range others {
			require.NoError(t, other.Pause())
		}
		require.NoError(t, node.Start())
		probe := u.connect([]string{node.URL()}, client.WithoutRetries())
		var p *wire.Problem
		newScene(t, drivers[0], n).await("a response about the token", func() bool {
			_, err := probe.Publish(t.Context(), goEvent("probe", i))
			return errors.As(err, &p) && strings.Contains(p.Detail, "token")
		})
		rounds = append(rounds, u.start(slices.Concat(n.Targets()[i:], n.Targets()[:i]))...)
		for _, other := range others {
			require.NoError(t, other.Continue())
		}
		require.Equal(t, 503, p.Status)
		work()
		// A node is ready before it has taken over the old one's vote.
		newScene(t, drivers[0], n).await("the new node's vote", func() bool {
			view, err := node.Client().Cluster(t.Context())
			return err == nil && len(view.Nodes) == 3 && view.Voters == 3 && view.FailureTolerance == 1
		})
	}
	work()
	u.token += "x"
	_, err = u.connect(n.Targets()).Publish(t.Context(), goEvent("probe", 0))
	require.ErrorIs(t, err, oncelog.ErrUnauthorized)
}

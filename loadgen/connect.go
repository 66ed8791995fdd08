package loadgen

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/httpapi/client"
)

// Targets has the clients for a cluster's nodes.
type Targets struct {
	// Publisher is a client for all nodes.
	Publisher *client.Client
	// Nodes has a reader for each node. Each node's name is its host and port.
	Nodes []Node

	readers []*client.Client
}

// patience is short, so that a paused node doesn't delay the load for long.
const patience = 5 * time.Second

// Connect returns clients for the nodes at the base URLs in targets. The publisher sends up to
// concurrency requests at the same time, and each event or batch in its own request. All clients
// also get options. Connect doesn't open connections yet. The caller must close the result.
func Connect(targets []string, concurrency int, options ...client.Option) (*Targets, error) {
	publisher, err := client.New(targets, slices.Concat(options, []client.Option{
		client.WithConcurrency(concurrency), client.WithPatience(patience), client.WithoutJoining(),
	})...)
	if err != nil {
		return nil, fmt.Errorf("loadgen: %w", err)
	}
	t := &Targets{Publisher: publisher}
	for _, target := range targets {
		oneAtATime := slices.Concat(options, []client.Option{client.WithConcurrency(1)})
		reader, err := client.New([]string{target}, oneAtATime...)
		if err != nil {
			t.Close()
			return nil, fmt.Errorf("loadgen: %w", err)
		}
		t.readers = append(t.readers, reader)
		t.Nodes = append(t.Nodes, Node{Name: nodeName(target), Reader: reader})
	}
	return t, nil
}

// nodeName returns the target's host and port.
func nodeName(target string) string {
	if u, err := url.Parse(target); err == nil && u.Host != "" {
		return u.Host
	}
	return target[strings.LastIndex(target, "@")+1:] // without a password
}

// Close closes the idle connections.
func (t *Targets) Close() {
	t.Publisher.Close()
	for _, r := range t.readers {
		r.Close()
	}
}

// Package poll helps to write conditions for cluster.Cluster.Await.
package poll

import (
	"errors"
	"fmt"
	"time"
)

const (
	// Interval is the time between two checks of a condition.
	Interval = 20 * time.Millisecond
	// AskTimeout limits one request to a node. A node that isn't ready responds sooner.
	AskTimeout = 3 * time.Second
)

// ErrNoneAlive means that there is no node to ask.
var ErrNoneAlive = errors.New("no node is alive")

type permanent struct{ error }

func (p permanent) Unwrap() error { return p.error }

// Permanent marks a condition's error, so that it ends the wait immediately.
func Permanent(err error) error { return permanent{err} }

// IsPermanent reports whether [Permanent] has marked an error.
func IsPermanent(err error) bool { return errors.As(err, new(permanent)) }

// Each calls ask for each node until the first error. It fails if there are no nodes.
func Each[Node fmt.Stringer](nodes []Node, ask func(Node) error) error {
	if len(nodes) == 0 {
		return ErrNoneAlive
	}
	for _, n := range nodes {
		if err := ask(n); err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
	}
	return nil
}

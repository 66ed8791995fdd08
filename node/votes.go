package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/membership"
)

const (
	// DefaultForgetAfter is the default of [Config.ForgetAfter] on a node with [Config.MaxVoters].
	DefaultForgetAfter = time.Hour
	// minForgetAfter is twice the silence that costs a member its vote.
	minForgetAfter = 10 * time.Second
)

func (c Config) placement() membership.Placement {
	return membership.Placement{MaxVoters: c.MaxVoters, Zone: c.FailureZone, NonVoting: c.NonVoting}
}

// mayRejoin reports whether the node may become a new node after it was removed in its absence.
func (c Config) mayRejoin() bool { return (c.MaxVoters > 0 || c.NonVoting) && len(c.Join) > 0 }

// checkVotes returns an error if the settings about votes are invalid.
func (c Config) checkVotes() error {
	switch {
	case !slices.Contains([]int{0, 3, 5, 7}, c.MaxVoters):
		return fmt.Errorf("max-voters %d: must be 3, 5 or 7", c.MaxVoters)
	case c.NonVoting && c.BootstrapExpect > 0:
		return errors.New("non-voting: such a node can't found a cluster; set join, and leave out bootstrap-expect")
	case c.ForgetAfter > 0 && c.ForgetAfter < minForgetAfter:
		return fmt.Errorf("forget-after %s: must be at least %s", c.ForgetAfter, minForgetAfter)
	case c.FailureZone == "":
		return nil
	}
	if err := datadir.CheckName(c.FailureZone); err != nil {
		return fmt.Errorf("failure-zone: %w", err)
	}
	return nil
}

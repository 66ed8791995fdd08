package node

import (
	"net"

	"github.com/oncelog/oncelog/gossip"
)

type systemNetwork struct {
	net.ListenConfig
	net.Dialer
}

// network returns the node's network. Config.Network stays nil for the system's, so that gossip uses memberlist's
// own sockets.
func (c Config) network() gossip.Network {
	if c.Network == nil {
		return new(systemNetwork)
	}
	return c.Network
}

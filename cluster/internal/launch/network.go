package launch

import "github.com/oncelog/oncelog/gossip"

// ClientHost is the host of all clients on a simulated network.
const ClientHost = "client"

// Hosts is a simulated network. It returns a new process on the named host. With this type, the released program
// doesn't have to import the network's package.
type Hosts func(name string) Host

// Host is a simulated network as one process sees it.
type Host interface {
	gossip.Network
	// Kill breaks the process's connections, and refuses new ones.
	Kill()
}

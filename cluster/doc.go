// Package cluster runs several oncelog nodes on one machine, in this process or as separate
// processes. It can wait for conditions, check what the nodes have stored, and break the
// connections between them. It can also add and retire nodes, as an autoscaler does.
// In a Go test, use [github.com/oncelog/oncelog/cluster/clustertest], which
// needs less code.
//
// Guarantees:
//   - A [Node] keeps its name, its addresses and its directory when it restarts.
//   - [Cluster.Close] ends every node. On Linux, the nodes also end if this process is
//     killed.
//   - A wait that times out reports the state of every node and the end of its output.
//
// The package talks to nodes only through their API. It doesn't restart a node that has ended.
package cluster

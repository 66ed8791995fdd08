// Package node runs one node of a cluster, for example inside each replica of your own service.
//
// [Serve] starts a node, runs your service with it, and stops both in the right order:
//
//	err := node.Serve(ctx, config, func(ctx context.Context, n *node.Node) error {
//		log, err := n.Client()
//		…
//	})
//
// A service only needs these methods:
//   - [Node.Client] publishes and reads events, and runs views and workers.
//   - [Node.Ready] and [Node.WaitReady] report when the node can serve.
//   - [Node.Collector] adds the node's metrics to your registry.
//   - [Node.Handler] adds the HTTP API and the web page to your own server.
//
// The guide docs/embedding.md has a whole example. To start and stop a node yourself, use [New], [Node.Run]
// and [Node.Close].
//
// Guarantees:
//   - When [Node.Publish] returns no error, a quorum has the events on disk.
//   - An event is stored once, no matter how often it is published or which nodes receive it.
//   - An error distinguishes events that were not stored from events that may have been stored.
//     Retrying is safe in both cases.
//   - After a failed write or corrupted data, the node stops, and deletes nothing. It only repairs what
//     needs no guess: a single flipped bit at the end of its Raft log, or entries that other nodes still have.
//
// # Fixed buffers
//
// A node has at most 16 batches, or 2 MiB, on their way to the leader. It keeps the newest 4 MiB of
// events in memory, and 8 MiB for the workers of each of up to 4 consumers. Once it has received
// 64 MiB of entries that it hasn't stored yet, the leader sends entries only to the others until the
// node has caught up. docs/configuration.md has the other limits.
package node

// Package security derives all keys and certificates of a cluster from its secret.
//
// This package is part of the implementation. Programs only need [Config] from here, to configure a node.
//
// The secret is 32 random bytes in a file, which is the same on each node. A [Secret] provides the
// keys and certificates that nodes use to authenticate each other, the key for gossip, the
// certificates of the HTTP API, and the root token. So there is nothing else to copy, and nothing
// that nodes use among themselves expires.
//
// [Credentials] provides everything that a running node needs, and follows changes of the file. To
// change a running cluster's secret, put two secrets into the file. The first one is used, but both
// are accepted.
//
// Guarantees:
//   - No method prints a secret in any format, except [Secret.Text].
//   - Once a secret is removed from the file, it is no longer accepted, and connections that may
//     have used it are closed.
//   - If the file becomes invalid or disappears while the node is running, nothing changes.
package security

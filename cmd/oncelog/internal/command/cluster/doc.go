// Package cluster has "oncelog cluster", which runs several nodes on this machine, and its interactive
// session.
package cluster

// Package scenarios tests oncelog's promises on whole clusters. Each test follows a script, such as a
// failover, a partition, an upgrade or an erasure, and its file's name begins with that subject.
//
// The package has only tests. For random faults, see package nemesis.
package scenarios

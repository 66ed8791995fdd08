// Package nemesis breaks a cluster of processes at random while clients use it, and then checks the history
// of their requests. "make chaos" runs it.
//
// Start with TestNemesis in random_faults_long_test.go. The faults_ files have what can go wrong. The traffic
// files have the clients that publish and read, and the clients_ files have those of the other features.
// A few more tests use the same parts for one particular fault.
//
// The package has only tests, which need "-tags long".
//
// This file has no build tag, so that "go list" and "make test-long" find the package.
package nemesis

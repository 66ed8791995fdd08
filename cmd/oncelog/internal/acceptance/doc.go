// Package acceptance tests the program by running whole command lines, mostly against real nodes. These
// tests mostly wait, so they share one binary and run in parallel. That binary also acts as the program for
// the processes they start.
//
// Unit tests are next to their commands. The tests in cmd/oncelog compare the help
// with their records.
package acceptance

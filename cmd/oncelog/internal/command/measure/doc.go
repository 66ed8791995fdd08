// Package measure has the commands that put a cluster under load and check what it has stored: demo, load,
// verify and bench.
package measure

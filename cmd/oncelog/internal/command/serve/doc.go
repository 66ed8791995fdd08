// Package serve has "oncelog serve", which runs a node, and the commands that check the same settings:
// config and doctor.
package serve

// Package meter is a part of oncelog's implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// It has the rules of meters: what a definition is, how an event changes a row, and when a limit
// refuses an event. It does no I/O. The store keeps the rows, and applies these rules to each event in
// log order, in the step that also recognizes duplicates.
//
// The package guarantees:
//   - A row has one encoding, whatever the order in which its events were added.
//   - Nothing depends on the machine. A definition carries the offsets of its time zone.
//   - An event that a meter can't measure never passes a limit on that meter.
//
// Every node evaluates fields, conditions and numbers, so their meaning is a format: a change would
// make the nodes' rows differ. The golden files here and in package query pin it.
package meter

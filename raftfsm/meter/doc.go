// Package meter has the rules of meters: what a definition is, how an event changes a row, when a limit
// refuses an event, who gets a hold, and how a balance pays for usage. It does no I/O. The store keeps the
// rows, and applies these rules to each event in log order, in the step that also
// recognizes duplicates.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// The package guarantees:
//   - A plain meter's row has one encoding, whatever the order in which its events were added.
//   - Nothing depends on the machine. A definition carries the offsets of its time zone.
//   - An event that a meter can't measure never passes a limit on that meter.
//   - A meter's horizon never moves back, and no positive amount passes a limit before it, except to settle a hold.
//   - A key has at most one hold, which never changes a row. A row's held sum is the sum of the open
//     holds' shares in it.
//   - In an [Account], a matched refund gives no source more than it has paid, and each month opens where the
//     last one closed.
//
// Every node evaluates fields, conditions and numbers, so their meaning is a format: a change would
// make the nodes' rows differ. The golden files here and in package eval pin it.
package meter

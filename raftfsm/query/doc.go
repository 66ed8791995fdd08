// Package query is the language of filters and totals: fields, conditions, functions, windows and
// exact decimals. It parses what users write, and evaluates it on events that the caller supplies.
// It doesn't know where events are stored or how a request arrives.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// A [Filter] decides whether one event matches. For an aggregation, each goroutine adds its share of
// the events to a [Fold], and merges that into the one [Result].
//
// A valid query can still be a mistake. [Doubts] looks for likely mistakes in its text, and [Review]
// also compares it with the events. Neither changes a result, but a review fails for a mistake that it can prove.
//
// What a query means is a stored format, which raftfsm/internal/eval defines. This package passes those
// names on, and adds what may change in any version: advice, the tidying of input, and CSV. So the state
// machine must not import it.
package query

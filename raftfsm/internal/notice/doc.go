// Package notice has the rules for a meter's thresholds: which are valid, when an event crosses one, and what its notice
// looks like. It does no I/O, and remembers nothing: a crossing only depends on a row's [Figures] before and after one
// event. So a threshold fires again once its figure has moved back.
//
// Every node applies these rules, and the notices are part of the digest. So the rules and the bytes are a format, and
// must never change. The golden file in testdata pins them.
package notice

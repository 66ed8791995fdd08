// Package notice has the rules for a meter's thresholds: which are valid, when an event crosses one, and what its notice
// looks like. It does no I/O, and doesn't remember what has fired: a crossing only depends on a row's [Figures] before and
// after one event. So a threshold fires again once its figure has moved back.
//
// A balance's figures also change when an allowance starts or expires. The new rules therefore compare the figures after
// an event with all those since the row's previous event, see [Clocks.Interval]. The old rules of version 0.9.0 only
// compare them with one estimate, and still apply to the thresholds that were set with them.
//
// Every node applies these rules, and the notices are part of the digest. So the rules and the bytes are a format, and
// must never change. The golden file in testdata pins them.
package notice

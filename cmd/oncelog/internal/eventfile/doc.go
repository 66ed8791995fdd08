// Package eventfile reads events from JSON, CSV and log files, and groups them into requests. It
// knows neither the command line nor the terminal.
//
// A stored event can't be corrected, so the package doesn't guess: an event arrives as it was
// written, or a [LineError] explains why it doesn't. A valid event that is probably a mistake causes a
// [DoubtError]. A [FirstPass] finds both before anything is published. Memory doesn't grow with the
// length of the input, except with [Payloads.AnyOrder].
//
// Package textfile decompresses the input and converts it to UTF-8. It then passes through three
// layers:
//
//	text.go          holds the bytes of the current event, and counts lines
//	json.go, csv.go  find the events; format.go chooses between the two
//	lines.go         takes their place for a log file
//	batches.go       groups the events, and skips invalid ones if asked to
//
// If the input contains only payloads, payloads.go creates their events. field.go finds an id or a
// time in a payload, and fielduse.go notices if no line of a log file has them. table.go turns a row
// into a payload, chain.go gives it an id if it has none, and number.go and dates.go read a
// spreadsheet's numbers and dates. implied.go finds the time if no flag names it. cells.go, trend.go,
// wrapper.go and stored.go look for doubts, which findings.go collects.
package eventfile

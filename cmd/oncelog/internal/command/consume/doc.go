// Package consume has "oncelog consume", a worker that hands events to a program, a webhook or a database,
// and "oncelog consumers", which manages consumers and their dead letters.
package consume

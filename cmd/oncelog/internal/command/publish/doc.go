// Package publish has the commands that store events or reserve amounts for them: publish, sample, hold and
// release.
package publish

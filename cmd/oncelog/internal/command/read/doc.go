// Package read has the commands that read the log: events, get, tail, aggregate, topics and stats.
package read

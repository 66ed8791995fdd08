// Package preview estimates what a new retention rule or schema would do to a cluster's events. It only reads.
package preview

// Package preview estimates what a new retention rule, schema or meter would do to a cluster's events. It only reads.
package preview

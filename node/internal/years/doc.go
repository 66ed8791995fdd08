// Package years tests that a node's parts do no more work after five years than in the first one. It only has long tests.
package years

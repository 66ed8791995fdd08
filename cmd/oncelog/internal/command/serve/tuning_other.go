//go:build !linux

package serve

// tuneProcess does nothing, because its settings only exist on Linux.
func tuneProcess() {}

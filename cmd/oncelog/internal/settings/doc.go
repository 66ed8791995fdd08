// Package settings fills a node's flags from the environment and from the configuration file, and remembers
// where each value came from. Package serve declares the settings themselves.
package settings

// Package cli has what the commands share: the flags that find the nodes, authenticate and select events,
// usage errors, confirmations, completions and output formats. It knows no particular command, and reaches
// nodes only through the API.
package cli

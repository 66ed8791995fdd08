// Package monitor watches the cluster and remembers the last 15 minutes.
//
//   - [Monitor] asks all nodes for their status once a second, and combines the responses into a frame.
//     Everything that shows the cluster's state uses these frames, so that all views are consistent.
//   - [Publications] measures how long this node's clients wait.
//
// Guarantees:
//
//   - The cost doesn't depend on the number of viewers, because viewers cause no additional requests.
//   - The history takes less than 150 KB.
//   - A slow reader skips to the newest frame, but misses no change that is still in the history.
//
// The package makes no decisions about votes and elections.
package monitor

// Package auth has the commands for credentials: "oncelog secret" for the cluster's secret, and "oncelog
// token" for API tokens.
package auth

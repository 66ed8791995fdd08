// Package admin has the commands that show and change the state of a running cluster: status, health,
// leave, unfence, dismiss, retention and schema.
package admin

// Package legacybackup has the deprecated commands "oncelog backup continuous" and "oncelog backup replay".
// The setting backup-to replaces them.
package legacybackup

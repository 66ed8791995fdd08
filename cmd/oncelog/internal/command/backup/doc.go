// Package backup has "oncelog backup" with save, nightly, inspect and restore. The deprecated subcommands
// are in package legacybackup.
package backup

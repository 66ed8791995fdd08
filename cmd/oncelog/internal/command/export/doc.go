// Package export has the flags and messages of "oncelog export". The package cmd/oncelog/internal/export
// writes the files.
package export

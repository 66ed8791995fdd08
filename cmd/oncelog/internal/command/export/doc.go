// Package export has the flags and messages of "oncelog export", "oncelog export erase" and "oncelog export
// repair". The package cmd/oncelog/internal/export writes the files.
package export

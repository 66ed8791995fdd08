// Command oncelog runs a node or a whole cluster on this machine, and is the command-line client.
//
// It writes data to standard output, and progress and other messages to standard error. The exit
// status is 0 for success, 1 for a failure or a failed verification, and 2 for invalid arguments.
// "oncelog serve" exits with 78 if it has a configuration file and its settings are invalid.
// "oncelog apply --check" exits with 3 if the cluster differs from the file.
//
// The commands are in internal/command, which has a folder for each family.
package main

import (
	"os"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/version"
)

// These variables describe a program that cluster/deploy/release has built: its version, the
// commit, and the commit's time. Other programs use the build information from Go.
var release, revision, committed string

func main() {
	version.Stamp(release, revision, committed)
	os.Exit(command.RunProcess())
}

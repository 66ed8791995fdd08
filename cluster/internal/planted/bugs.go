package main

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

//go:embed bugs.toml
var bugsFile string

// bug is an entry of bugs.toml, which describes the fields.
type bug struct {
	Name, File, Old, New, Feature string
	NeedsDisks                    bool `toml:"needs-disks"`
	NeedsScaling                  bool `toml:"needs-scaling"`
}

func allBugs() ([]bug, error) {
	var file struct{ Bug []bug }
	if err := toml.NewDecoder(strings.NewReader(bugsFile)).DisallowUnknownFields().Decode(&file); err != nil {
		return nil, fmt.Errorf("bugs.toml: %w", err)
	}
	return file.Bug, nil
}

// plant returns the text of the bug's file with the bug in it. root is the repository's directory.
func (b bug) plant(root string) (string, error) {
	source, err := os.ReadFile(filepath.Join(root, b.File))
	if err != nil {
		return "", err
	}
	if count := strings.Count(string(source), b.Old); count != 1 {
		return "", fmt.Errorf("%s contains %q %d times instead of once; update bugs.toml", b.File, b.Old, count)
	}
	return strings.Replace(string(source), b.Old, b.New, 1), nil
}

// simulation returns the test that should find the bug, and its package.
func (b bug) simulation() (test, dir string) {
	if b.NeedsDisks {
		return "TestSimulatedDisks", "./node"
	}
	if b.NeedsScaling {
		return "TestScaling", "./cluster/e2e/nemesis"
	}
	return "TestSimulation", "./cluster/e2e/nemesis"
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	// Most bugs take seconds to find. But that's a matter of chance, and bad luck must not fail the nightly run.
	cpuLimit  = 5 * time.Minute
	outputDir = "bin/planted"
)

// failure matches the output of a simulation that has found something. After a failed seed, the limit can still end
// the process, so its exit status doesn't tell.
var failure = regexp.MustCompile(`(?m)^panic: |--- FAIL|Error Trace:`)

// result is the outcome of a hunt, and the CPU time of its simulation.
type result struct {
	isFound bool
	cpu     time.Duration
}

func (r result) String() string {
	if r.isFound {
		return fmt.Sprintf("found in %3.0f CPU s", r.cpu.Seconds())
	}
	return fmt.Sprintf("MISSED in %3.0f CPU s", r.cpu.Seconds())
}

// hunt runs a simulation with a bug, and keeps its output.
func hunt(ctx context.Context, b bug) (r result, err error) {
	scratch, err := os.MkdirTemp("", "oncelog-planted-")
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	program, err := compile(ctx, b, scratch)
	if err != nil {
		return r, err
	}

	test, dir := b.simulation()
	// The kernel enforces the limit, so a busy machine doesn't change the result.
	limited := fmt.Sprintf(`ulimit -t %.0f && exec "$0" "$@"`, cpuLimit.Seconds())
	cmd := exec.CommandContext(ctx, "sh", "-c", limited, program, "-test.v", "-test.run", "^"+test+"$")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "ONCELOG_MINUTES=60", "ONCELOG_FEATURE="+b.Feature, "TMPDIR="+scratch)
	output, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || ctx.Err() != nil {
		return r, err
	}
	r = result{isFound: failure.Match(output), cpu: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}

	if err := os.MkdirAll(outputDir, 0o750); err != nil {
		return r, err
	}
	return r, os.WriteFile(filepath.Join(outputDir, strings.ReplaceAll(b.Name, " ", "-")+".txt"), output, 0o600)
}

// compile builds the simulation's program in scratch, with an overlay that replaces the bug's file.
func compile(ctx context.Context, b bug, scratch string) (program string, err error) {
	source, err := b.plant(".")
	if err != nil {
		return "", err
	}
	planted, overlay := filepath.Join(scratch, "planted.go"), filepath.Join(scratch, "overlay.json")
	replacements, err := json.Marshal(map[string]any{"Replace": map[string]string{b.File: planted}})
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(planted, []byte(source), 0o600); err != nil {
		return "", err
	}
	if err := os.WriteFile(overlay, replacements, 0o600); err != nil {
		return "", err
	}
	program = filepath.Join(scratch, "simulation")
	_, dir := b.simulation()
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-tags=long,oncelog_invariants", "-ldflags=-s -w",
		"-overlay", overlay, "-o", program, dir)
	if output, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, output)
	}
	return program, nil
}

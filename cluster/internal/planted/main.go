// Planted measures how well the simulations find bugs. It compiles a simulation once for each bug in bugs.toml, and
// runs it until it fails or has used five minutes of CPU time. It changes no file of the repository.
//
// Run it with "make simulate-bugs". Its argument is a regular expression that selects bugs by their names.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, os.Stdout, strings.Join(os.Args[1:], " "))
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "planted:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, only string) error {
	pattern, err := regexp.Compile(only)
	if err != nil {
		return err
	}
	bugs, err := allBugs()
	if err != nil {
		return err
	}
	bugs = slices.DeleteFunc(bugs, func(b bug) bool { return !pattern.MatchString(b.Name) })
	if len(bugs) == 0 {
		return fmt.Errorf("no name in cluster/internal/planted/bugs.toml matches %q", only)
	}
	found := 0
	for _, b := range bugs {
		_, _ = fmt.Fprintf(out, "%-56s", b.Name)
		r, err := hunt(ctx, b)
		if err != nil {
			return fmt.Errorf("%s: %w", b.Name, err)
		}
		_, _ = fmt.Fprintln(out, r)
		if r.isFound {
			found++
		}
	}
	_, _ = fmt.Fprintf(out, "Found %d of %d bugs. The output of each run is in %s.\n", found, len(bugs), outputDir)
	if found < len(bugs) {
		return errors.New("the simulations have missed a bug")
	}
	return nil
}

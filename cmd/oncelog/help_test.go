package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// updateVariable makes the tests update their golden files.
const updateVariable = "UPDATE_GOLDEN"

func TestHelp(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{
		"help":         {},
		"help-serve":   {"serve", "--help"},
		"help-cluster": {"help", "cluster"},
		"help-demo":    {"demo", "--help"},
		"help-load":    {"load", "-h"},
		"help-bench":   {"bench", "-h"},
		"help-leave":   {"leave", "-h"},
		"help-publish": {"publish", "-h"},
		"help-doctor":  {"doctor", "-h"},
		"help-consume": {"consume", "-h"},
		"help-dead":    {"consumers", "dead", "remove", "-h"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out, said strings.Builder
			require.Zero(t, command.Run(t.Context(), args, strings.NewReader(""), &out, &said), said.String())
			text := out.String()
			path := filepath.Join("testdata", name+".golden")
			if os.Getenv(updateVariable) != "" {
				require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
			}
			golden, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, string(golden), text)
		})
	}
}

// A short form has the same meaning in every command, and every command with the flag accepts it.
func TestShortFlags(t *testing.T) {
	t.Parallel()
	short := map[string]string{"output": "o", "topic": "t", "newest": "n", "follow": "f", "help": "h", "version": "v"}
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			require.Equal(t, short[f.Name], f.Shorthand, "%s --%s", cmd.CommandPath(), f.Name)
		})
		for _, child := range cmd.Commands() {
			check(child)
		}
	}
	check(command.NewRoot(&console.Console{}))
}

func TestNoFlagShowsTheErrorOfAGoFunction(t *testing.T) {
	t.Parallel()
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		for _, name := range cli.FlagNames(cmd.Flags()) {
			if err := cmd.Flags().Set(name, "6-8"); err != nil {
				require.NotRegexp(t, `strconv|time: `, cli.FlagError(cmd, err).Error(), cmd.CommandPath())
			}
		}
		for _, child := range cmd.Commands() {
			check(child)
		}
	}
	check(command.NewRoot(console.New(strings.NewReader(""), io.Discard, io.Discard)))
}

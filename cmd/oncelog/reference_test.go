package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/manpage"
)

// docs/commands.md is generated from the commands' help, so it must change with them.
func TestTheReferenceOfCommandsIsCurrent(t *testing.T) {
	t.Parallel()
	const path = "../../docs/commands.md"
	regenerate := updateVariable + "=1 go test ./cmd/oncelog -run " + t.Name()
	root := command.NewRoot(console.New(strings.NewReader(""), io.Discard, io.Discard))
	root.InitDefaultCompletionCmd() // Cobra adds this command only when it runs one.
	_, exitStatuses, _ := strings.Cut(root.Long, "\n\n")
	want := strings.Join([]string{
		"# Commands",
		"<!-- Don't edit this page. To regenerate it, run: " + regenerate + " -->",
		"This page lists all commands and their flags. `oncelog COMMAND --help` adds explanations and\n" +
			"examples. [Configuration](configuration.md#clients) explains how commands find the nodes.",
		exitStatuses,
		manpage.Markdown(root),
	}, "\n\n")

	if os.Getenv(updateVariable) != "" {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
	}
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	if string(page) != want { // require.Equal would print both pages, and bury the remedy.
		t.Errorf("docs/commands.md is stale. To regenerate it, run: %s", regenerate)
	}
}

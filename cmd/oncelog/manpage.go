//go:build manpage

package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/manpage"
)

// With the build tag manpage, the program does nothing but write its manual page and its shell
// completions to a directory. cluster/deploy/release runs it for the Debian package. The tag keeps
// the generator out of the released program.
func init() {
	if len(os.Args) != 4 {
		log.Fatal("usage: go run -tags manpage ./cmd/oncelog DIRECTORY VERSION 2027-01-02T03:04:05Z")
	}
	if err := writeManual(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
	os.Exit(cli.ExitGood)
}

func writeManual(dir, version, timestamp string) error {
	date, err := time.Parse(time.RFC3339, timestamp)
	if err != nil {
		return err
	}
	root := command.NewRoot(console.New(os.Stdin, os.Stdout, os.Stderr))
	root.InitDefaultCompletionCmd() // Cobra adds this command only when it runs one.

	// Debian wants the best compression. The header has no time, so the file is reproducible.
	var page bytes.Buffer
	compressor, err := gzip.NewWriterLevel(&page, gzip.BestCompression)
	if err != nil {
		return err
	}
	_, err = io.WriteString(compressor, manpage.Render(root, version, date))
	if err := errors.Join(err, compressor.Close()); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, "oncelog.1.gz"), page.Bytes(), 0o644),
		root.GenBashCompletionFileV2(filepath.Join(dir, "oncelog.bash"), true),
		root.GenZshCompletionFile(filepath.Join(dir, "oncelog.zsh")),
		root.GenFishCompletionFile(filepath.Join(dir, "oncelog.fish"), true),
	)
}

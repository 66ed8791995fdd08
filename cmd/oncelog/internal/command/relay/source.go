package relay

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// source has the flags that name an outbox.
type source struct{ from, table string }

func (s *source) declare(flags *pflag.FlagSet) {
	flags.StringVar(&s.from, "from", "", "the `URL` of the PostgreSQL database that has the outbox")
	s.declareTable(flags)
}

func (s *source) declareTable(flags *pflag.FlagSet) {
	flags.StringVar(&s.table, "table", outbox.DefaultTable, "the outbox, also as schema.table")
}

func (s *source) parse() (postgres.Address, postgres.Table, error) {
	if !postgres.IsURL(s.from) {
		return "", postgres.Table{}, cli.Usagef("--from needs the URL of a database, such as postgres://db.example.com/shop")
	}
	address, err := postgres.ParseAddress(s.from)
	if err != nil {
		return "", postgres.Table{}, cli.Usagef("--from: %w", err)
	}
	table, err := s.parseTable()
	return address, table, err
}

func (s *source) parseTable() (postgres.Table, error) {
	table, err := outbox.ParseTable(s.table)
	if err != nil {
		return table, cli.Usagef("--table %q: %w", s.table, err)
	}
	return table, nil
}

func (s *source) schemaCommand() string {
	command := []string{"oncelog", "relay", "schema"}
	if s.table != outbox.DefaultTable {
		command = append(command, "--table", s.table)
	}
	return shellwords.Join(command)
}

// advise adds the remedy to the error for a missing or an old table.
func (s *source) advise(err error) error {
	switch {
	case errors.As(err, new(*outbox.MissingError)):
		return fmt.Errorf("%w; if it's in another schema, give --table as schema.table, or else create it with the SQL from:\n  %s",
			err, s.schemaCommand())
	case errors.Is(err, outbox.ErrFirstVersion):
		return fmt.Errorf("%w; as their owner, run the SQL from:\n  %s --upgrade", err, s.schemaCommand())
	}
	return err
}

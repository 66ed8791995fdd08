package settings

import (
	"cmp"
	"os"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// ConfigVar declares --config for a command that calls [ApplySubset].
func ConfigVar(flags *pflag.FlagSet) {
	flags.String(ConfigFlag, "", "the node's TOML `file`, for the settings that aren't on the command line")
}

// ApplySubset is [Apply] for a command that needs only some of a node's settings. flagsOf maps each of
// them to the command's flag.
func ApplySubset(flags *pflag.FlagSet, flagsOf map[string]string) (err error) {
	file := &settingsFile{}
	if path := cmp.Or(flags.Lookup(ConfigFlag).Value.String(), os.Getenv(VariableOfFlag(ConfigFlag))); path != "" {
		if file, err = readSettings(path); err != nil {
			return err
		}
	}
	for setting, flag := range flagsOf {
		source := VariableOfFlag(setting)
		text := os.Getenv(source)
		if value, ok := file.settings[setting]; ok && text == "" {
			source = file.path + ": " + setting
			text = textOf(value)
		}
		f := flags.Lookup(flag)
		if f.Changed || text == "" {
			continue
		}
		// The flag doesn't count as changed, so a setting that doesn't apply causes no error.
		if err := f.Value.Set(text); err != nil {
			return cli.Usagef("%s: must be %s", source, cli.ExpectedValue(f, err))
		}
	}
	return nil
}

package main

import (
	"cmp"
	"os"

	"github.com/spf13/pflag"
)

func nodeConfigVar(flags *pflag.FlagSet) {
	flags.String(configFlag, "", "the node's TOML `file`, for the settings that aren't on the command line")
}

// takeNodeSettings is [applySettings] for a command that needs only some of a node's settings. flagsOf maps each of
// them to the command's flag.
func takeNodeSettings(flags *pflag.FlagSet, flagsOf map[string]string) (err error) {
	file := &settingsFile{}
	if path := cmp.Or(flags.Lookup(configFlag).Value.String(), os.Getenv(variableOfFlag(configFlag))); path != "" {
		if file, err = readSettings(path); err != nil {
			return err
		}
	}
	for setting, flag := range flagsOf {
		source := variableOfFlag(setting)
		text := os.Getenv(source)
		if value, ok := file.settings[setting]; ok && text == "" {
			source = file.path + ": " + setting
			text = textOf(value)
		}
		f := flags.Lookup(flag)
		if f.Changed || text == "" {
			continue
		}
		// The flag doesn't count as changed, so a setting that doesn't apply is no mistake.
		if err := f.Value.Set(text); err != nil {
			return usage("%s: must be %s", source, expectedValue(f, err))
		}
	}
	return nil
}

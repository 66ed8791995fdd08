package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/serve"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// promised has one line for everything that programs and people outside this repository may rely
// on: Go names, commands, flags, settings, the API and metrics.
const promised = "testdata/promised.txt"

// corrected has the lines of promised that were wrong, with the correction.
var corrected = map[string]string{
	"api POST /inbox/{name} 507":  "503, since senders and proxies do not try again after a 507",
	"json Event.timestamp string": "a string or a number",
}

// Nothing that users rely on is removed or changed. New things don't have to be in the list until
// they are released, except exports of the implementation. UPDATE_GOLDEN=1 adds them, and never removes a line.
func TestNothingPromisedIsTakenAway(t *testing.T) {
	t.Parallel()
	code := readModule(t, os.DirFS("../.."))
	there := slices.Concat(code.public, commandLines(command.NewRoot(&console.Console{})), settingLines(), apiLines(t),
		metricLines(t), comparableLines(t))
	text, err := os.ReadFile(promised)
	require.NoError(t, err)
	list := strings.Split(strings.TrimSpace(string(text)), "\n")
	if os.Getenv(updateVariable) != "" {
		list = append(list, there...)
		slices.Sort(list)
		list = slices.Compact(list)
		require.NoError(t, os.WriteFile(promised, []byte(strings.Join(list, "\n")+"\n"), 0o600))
	}
	gone := slices.DeleteFunc(code.missing(list, there), func(line string) bool {
		// The document used to give no type for an enumeration of strings.
		field, wasUntyped := strings.CutSuffix(line, " any")
		return corrected[line] != "" || wasUntyped && slices.Contains(there, field+" string")
	})
	require.Empty(t, gone, "Users rely on these, and they are gone or changed. Keep each as it was, or leave an alias "+
		"if it has moved. %s only grows: do not remove its lines.", promised)

	require.NotEmpty(t, code.implementation)
	unlisted := slices.DeleteFunc(code.implementation, func(line string) bool { return slices.Contains(list, line) })
	require.Empty(t, unlisted, "These exports would have to stay forever. Move them to an internal package, "+
		"or add them to %s on purpose.", promised)
}

// commandLines returns the commands below cmd, their flags, and the words that a flag accepts.
func commandLines(cmd *cobra.Command) (lines []string) {
	lines = append(lines, "command "+cmd.CommandPath())
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		flag := "flag " + cmd.CommandPath() + " --" + f.Name
		if f.NoOptDefVal == "" {
			flag += " VALUE"
		}
		lines = append(lines, flag)
		if words, ok := f.Value.(interface{ Allowed() []string }); ok {
			for _, word := range words.Allowed() {
				lines = append(lines, flag+" "+word)
			}
		}
	})
	for _, child := range cmd.Commands() {
		lines = append(lines, commandLines(child)...)
	}
	return lines
}

// settingLines returns the environment variables, and the names in the configuration file.
func settingLines() (lines []string) {
	for _, name := range []string{
		cli.TargetsVariable, cli.SecretFileVariable, cli.SecretVariable, cli.CAFileVariable, cli.TokenFileVariable, cli.TokenVariable,
	} {
		lines = append(lines, "variable "+name)
	}
	for _, name := range []string{settings.InboxScheme, settings.InboxSecretFile, settings.InboxTopic} {
		lines = append(lines, fmt.Sprintf("setting %s.NAME.%s", settings.InboxTable, name))
	}
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	new(serve.Options).Declare(flags)
	flags.VisitAll(func(f *pflag.Flag) {
		lines = append(lines, "variable "+settings.VariableOfFlag(f.Name), "setting "+f.Name)
	})
	return lines
}

// apiLines returns the paths, methods, parameters, statuses and fields in the API's description.
func apiLines(t *testing.T) (lines []string) {
	t.Helper()
	text, err := os.ReadFile("../../httpapi/openapi.json")
	require.NoError(t, err)
	var api struct {
		Paths      map[string]map[string]json.RawMessage
		Components struct {
			Parameters map[string]parameter
			Schemas    map[string]schema
		}
	}
	require.NoError(t, json.Unmarshal(text, &api))
	for name, item := range api.Paths {
		var common []parameter
		if text, ok := item["parameters"]; ok {
			require.NoError(t, json.Unmarshal(text, &common))
			delete(item, "parameters")
		}
		for method, text := range item {
			var o operation
			require.NoError(t, json.Unmarshal(text, &o))
			o.Parameters = append(o.Parameters, common...)
			for i, p := range o.Parameters {
				if p.Ref != "" {
					o.Parameters[i] = api.Components.Parameters[path.Base(p.Ref)]
				}
			}
			lines = append(lines, o.lines("api "+strings.ToUpper(method)+" "+name)...)
		}
	}
	for name, s := range api.Components.Schemas {
		lines = append(lines, s.lines("json "+name)...)
	}
	return lines
}

type parameter struct {
	Name, In string
	Ref      string `json:"$ref"`
}

// operation is a method of a path.
type operation struct {
	Parameters []parameter
	Responses  map[string]struct{ Headers, Content map[string]any }
}

func (o *operation) lines(method string) []string {
	lines := []string{method}
	for _, p := range o.Parameters {
		lines = append(lines, method+" "+p.In+" "+p.Name)
	}
	for status, answer := range o.Responses {
		// Requests that are rejected for their format today may be accepted later.
		if !slices.Contains([]string{"400", "406", "415"}, status) {
			lines = append(lines, method+" "+status)
		}
		for _, part := range []map[string]any{answer.Headers, answer.Content} {
			for name := range part {
				lines = append(lines, method+" "+status+" "+name)
			}
		}
	}
	return lines
}

// schema is a JSON schema, as far as the list of promises needs it.
type schema struct {
	Ref        string `json:"$ref"`
	Type       any
	Enum       []any
	Examples   []any
	Items      *schema
	Properties map[string]schema
}

// lines returns a line for each field and each value of an enumeration or its examples.
func (s *schema) lines(place string) (lines []string) {
	for _, value := range slices.Concat(s.Enum, s.Examples) {
		lines = append(lines, fmt.Sprintf("%s %v", place, value))
	}
	for name, field := range s.Properties {
		kind := field.Type
		if kind == nil {
			kind = path.Base(cmp.Or(field.Ref, "any"))
		}
		lines = append(lines, fmt.Sprint(place, ".", name, " ", kind))
		lines = append(lines, field.lines(place+"."+name)...)
	}
	if s.Items != nil {
		lines = append(lines, s.Items.lines(place+"[]")...)
	}
	return lines
}

// metricLines returns the metrics with their types and labels.
func metricLines(t *testing.T) (lines []string) {
	t.Helper()
	text, err := os.ReadFile("../../cluster/deploy/monitoring/metrics.txt")
	require.NoError(t, err)
	ofRelays, err := os.ReadFile("../../cluster/deploy/monitoring/relay-metrics.txt")
	require.NoError(t, err)
	text = append(text, ofRelays...)
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (.*)$|^(\w+)\{(.*)\}`).FindAllStringSubmatch(string(text), -1) {
		if m[1] != "" {
			lines = append(lines, "metric "+m[1])
		}
		for _, label := range regexp.MustCompile(`(\w+)="`).FindAllStringSubmatch(m[3], -1) {
			lines = append(lines, "metric "+m[2]+" "+label[1])
		}
	}
	return lines
}

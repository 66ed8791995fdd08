package definitions

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/textfile"
	"github.com/oncelog/oncelog/node/schema"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// The kinds of objects, which begin the names of a file's tables.
const (
	kindSchema   = "schema"
	kindMeter    = "meter"
	kindConsumer = "consumer"
	kindRule     = "retention"
)

// defaultRule is a file's name for the rule whose topic is "".
const defaultRule = "*"

// File has valid definitions, in the order of their lines.
type File struct {
	schemas   []listed[oncelog.Schema]
	meters    []listed[oncelog.Meter]
	consumers []listed[oncelog.ConsumerSettings]
	rules     []listed[oncelog.RetentionRule]
	// thresholds have the names of their meters. They are zero if the file turns them off.
	thresholds []listed[oncelog.Thresholds]
}

// IsEmpty reports whether the file defines nothing.
func (f *File) IsEmpty() bool { return len(f.schemas)+len(f.meters)+len(f.consumers)+len(f.rules) == 0 }

// listed is an object in a file.
type listed[T any] struct {
	table
	want T
}

// table is the part of a file that defines one object.
type table struct {
	kind, name string
	place      *place
	values     map[string]any
}

// problem returns a problem at the line of a key, or at the table's first line for "".
func (t table) problem(key, format string, args ...any) Problem {
	return t.place.of(key).problem("%s %s: %s", t.kind, t.name, fmt.Sprintf(format, args...))
}

// Read reads a file, and the schemas that it names. If they have mistakes, the error is [Problems].
func Read(path string) (*File, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	return parse(path, text)
}

// readText returns the same text however an editor has saved it.
func readText(path string) ([]byte, error) {
	text, err := textfile.Read(path)
	return []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))), err
}

func parse(path string, text []byte) (*File, error) {
	values, root, err := decode(path, text, `[meter.usage], sum = "usd" or by = ["a", "b"]`)
	if err != nil {
		return nil, err
	}
	var f File
	var problems Problems
	for _, kind := range root.inOrder(values) {
		problems = append(problems, f.addKind(kind, root.of(kind), values[kind])...)
	}
	if len(problems) > 0 {
		problems.sort()
		return nil, problems
	}
	return &f, nil
}

// addKind adds all objects of one kind.
func (f *File) addKind(kind string, at *place, value any) (problems Problems) {
	add := map[string]func(table) Problems{
		kindSchema: f.addSchema, kindMeter: f.addMeter, kindConsumer: f.addConsumer, kindRule: f.addRule,
	}[kind]
	objects, isTable := value.(map[string]any)
	switch {
	case kind == "token" || kind == "tokens":
		return Problems{at.problem(`a file can't define tokens; run "oncelog token create" once instead`)}
	case kind == "inbox":
		return Problems{at.problem("an inbox is a setting of the nodes; move it to their configuration file")}
	case kind == thresholdsKey:
		return Problems{at.problem("thresholds belong to a meter; write [meter.NAME.thresholds]")}
	case add == nil:
		kinds := []string{kindSchema, kindMeter, kindConsumer, kindRule}
		return Problems{at.problem("unknown table %q; %s", kind, suggest(kind, kinds))}
	case !isTable:
		return Problems{at.problem("give each one a table with its name, as in [%s.NAME]", kind)}
	}
	for _, name := range at.inOrder(objects) {
		values, isTable := objects[name].(map[string]any)
		if !isTable || name == "" {
			example := header(kind, "NAME")
			if kind == kindRule {
				example += ", or " + header(kind, defaultRule) + " for the default rule"
			}
			return append(problems, at.of(name).problem("this needs a table with a name, as in %s", example))
		}
		problems = append(problems, add(table{kind, name, at.of(name), values})...)
	}
	return problems
}

func suggest(wrong string, names []string) string {
	if meant := query.Closest(wrong, names); meant != "" {
		return "did you mean " + meant + "?"
	}
	return "use one of " + strings.Join(names, ", ")
}

// workerFlags are flags of "oncelog consume" that the cluster doesn't store.
var workerFlags = []string{"to", "secret-file", "concurrency", "format", "sql", "table"}

// fill sets the fields of keys. It never repeats the value of an unknown key, which may be a secret.
func (t table) fill(keys []key) (problems Problems) {
	names := cli.NamesOf(keys, func(k key) string { return k.name })
	for _, name := range t.place.inOrder(t.values) {
		_, isTable := t.values[name].(map[string]any)
		var err error
		switch i := slices.Index(names, name); {
		case i >= 0:
			if expected := keys[i].set(t.values[name]); expected != nil {
				err = fmt.Errorf("%s must be %w", name, expected)
			}
		case isTable && query.Closest(name, []string{thresholdsKey}) == "":
			err = fmt.Errorf("unknown table %q; a name with dots needs quotes, as in %s", name, header(t.kind, t.name+"."+name))
		case t.kind == kindConsumer && slices.Contains(workerFlags, name):
			err = fmt.Errorf(`%q is a setting of each worker; pass --%[1]s to "oncelog consume" instead`, name)
		default:
			err = fmt.Errorf("unknown key %q; %s", name, suggest(name, names))
		}
		if err != nil {
			problems = append(problems, t.problem(name, "%v", err))
		}
	}
	return problems
}

// blame assigns an error of a validation to the lines of its keys. It returns nil for nil.
func (t table) blame(err error) (problems Problems) {
	if err == nil {
		return nil
	}
	if bad, ok := errors.AsType[*query.Error](err); ok {
		if bad.Parameter == "aliases" {
			bad.Parameter = "alias"
		}
		return Problems{t.problem(bad.Parameter, "%v", bad)}
	}
	fields := FieldsOf(err)
	if len(fields) == 0 {
		return Problems{t.problem("", "%v", err)}
	}
	for _, field := range fields {
		key := KeyOf(field.Pointer)
		problems = append(problems, t.problem(key, "%s", strings.TrimSpace(key+" "+keyNames.Replace(field.Detail))))
	}
	return problems
}

// FieldsOf returns the faults in a request that the client or a node has found invalid, or nil.
func FieldsOf(err error) []oncelog.FieldError {
	if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
		return invalid.Fields
	}
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return p.Errors
	}
	return nil
}

func (f *File) addSchema(t table) Problems {
	var path, inline string
	if problems := t.fill([]key{{name: "file", field: &path}, {name: "json", field: &inline}}); problems != nil {
		return problems
	}
	if (path == "") == (inline == "") {
		return Problems{t.problem("", `needs either file = "NAME.json" or json = '''{…}'''`)}
	}
	key, document := "json", []byte(inline)
	if path != "" {
		key = "file"
		if !filepath.IsAbs(path) {
			path = filepath.Join(filepath.Dir(t.place.file), path)
		}
		var err error
		document, err = readText(path)
		if err != nil {
			return Problems{t.problem(key, "%v; give a path that is relative to %s", err, filepath.Base(t.place.file))}
		}
	}
	s := oncelog.Schema{Topic: t.name, Document: bytes.TrimSpace(document)}
	if err := s.Validate(); err != nil {
		return t.blame(err)
	}
	if _, err := schema.Compile(s.Document); err != nil {
		return Problems{t.problem(key, "%s is %v", cmp.Or(path, key), err)}
	}
	f.schemas = append(f.schemas, listed[oncelog.Schema]{t, s})
	return nil
}

func (f *File) addMeter(t table) Problems {
	m := oncelog.Meter{Name: t.name}
	var thresholds map[string]any
	if problems := t.fill(append(meterKeys(&m), key{name: protectKey, field: new(bool)}, key{name: thresholdsKey, field: &thresholds})); problems != nil {
		return problems
	}
	if thresholds != nil && len(t.values) == 1 {
		return Problems{t.problem("", "the file only has its thresholds; correct the name, or add %s", header(t.kind, t.name))}
	}
	if err := checkMeter(m); err != nil {
		return t.blame(err)
	}
	f.meters = append(f.meters, listed[oncelog.Meter]{t, m})
	if thresholds == nil {
		return nil
	}
	return f.addThresholds(f.meters[len(f.meters)-1], thresholds)
}

// checkMeter returns an error unless a plan can compare a definition with a cluster's. The node checks the rest.
func checkMeter(m oncelog.Meter) error {
	if err := m.Validate(); err != nil {
		return err
	}
	if m.Keep == "" && m.Window != "" {
		m.Keep = "1d" // stands for that of an existing meter
	}
	_, err := preview.Compile(&m)
	return err
}

func (f *File) addConsumer(t table) Problems {
	var s oncelog.ConsumerSettings
	if problems := t.fill(consumerKeys(&s)); problems != nil {
		return problems
	}
	f.consumers = append(f.consumers, listed[oncelog.ConsumerSettings]{t, s})
	return t.blame(cmp.Or(oncelog.CheckConsumerName(t.name), s.Validate(), query.Check(s.Where, nil)))
}

func (f *File) addRule(t table) Problems {
	var r oncelog.RetentionRule
	if t.name != defaultRule {
		r.Topic = t.name
	}
	if problems := t.fill(ruleKeys(&r)); problems != nil {
		return problems
	}
	f.rules = append(f.rules, listed[oncelog.RetentionRule]{t, r})
	return t.blame(r.Validate())
}

package main

import (
	"go/ast"
	"go/build"
	"go/doc"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// goName is a declared name. pkg is the import path without its first two elements, such as
// oncelog/raftfsm/store.
type goName struct{ pkg, name string }

// String returns the name as other packages write it.
func (n goName) String() string { return path.Base(n.pkg) + "." + n.name }

// module has a line for each exported name of this repository, with its type.
type module struct {
	// public has the lines of the packages that other programs can import, and internal the others.
	public, internal []string
	// implementation has the public lines of the packages that aren't meant for other programs.
	implementation []string
	// aliases has the target of each type or constant that only stands for another. qualified finds
	// these aliases by [goName.String], and those in literals.
	aliases   map[goName]goName
	qualified map[string]goName
	// literals has the text of each alias for a function type.
	literals map[goName]string
}

// readModule reads all packages except programs, as they are built for Linux.
func readModule(t *testing.T, root fs.FS) *module {
	t.Helper()
	m := &module{
		aliases: make(map[goName]goName), qualified: make(map[string]goName), literals: make(map[goName]string),
	}
	require.NoError(t, fs.WalkDir(root, ".", func(dir string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || !d.IsDir():
			return err
		case dir != "." && strings.HasPrefix(d.Name(), "."), d.Name() == "testdata":
			return fs.SkipDir
		case dir == "bin", dir == "data": // what make creates, including copies of earlier releases
			return fs.SkipDir
		}
		m.readPackage(t, root, dir)
		return nil
	}))
	return m
}

func (m *module) readPackage(t *testing.T, root fs.FS, dir string) {
	t.Helper()
	linux := build.Default
	linux.GOOS, linux.GOARCH, linux.BuildTags = "linux", "amd64", nil
	linux.OpenFile = func(name string) (io.ReadCloser, error) { return root.Open(name) }
	names, err := fs.Glob(root, path.Join(dir, "*.go"))
	require.NoError(t, err)
	pkg, set := path.Join("oncelog", dir), token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		isBuilt, err := linux.MatchFile(dir, path.Base(name))
		require.NoError(t, err)
		if !isBuilt || strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := fs.ReadFile(root, name)
		require.NoError(t, err)
		file, err := parser.ParseFile(set, name, text, parser.SkipObjectResolution|parser.ParseComments)
		require.NoError(t, err)
		if file.Name.Name == "main" {
			return
		}
		m.readAliases(pkg, file)
		files = append(files, file)
	}
	described, err := doc.NewFromFiles(set, files, pkg)
	require.NoError(t, err)
	lines := packageLines("go "+pkg+" ", described)
	if slices.Contains(strings.Split(dir, "/"), "internal") {
		m.internal = append(m.internal, lines...)
		return
	}
	m.public = append(m.public, lines...)
	if strings.Contains(described.Doc, "This package is part of the implementation.") {
		m.implementation = append(m.implementation, lines...)
	}
}

// readAliases finds declarations such as "type Old = New" and "const Old = other.New".
func (m *module) readAliases(pkg string, file *ast.File) {
	imports := make(map[string]string)
	for _, spec := range file.Imports {
		imported := strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), "github.com/oncelog/")
		if imports[path.Base(imported)] = imported; spec.Name != nil {
			imports[spec.Name.Name] = imported
		}
	}
	add := func(name *ast.Ident, value ast.Expr) {
		alias, target := goName{pkg, name.Name}, goName{pkg, types.ExprString(value)}
		if qualifier, rest, ok := strings.Cut(target.name, "."); ok {
			target = goName{imports[qualifier], rest}
		}
		if target.pkg != "" && token.IsIdentifier(target.name) && token.IsExported(target.name) {
			m.aliases[alias], m.qualified[alias.String()] = target, alias
		} else if _, isFunc := value.(*ast.FuncType); isFunc {
			m.literals[alias], m.qualified[alias.String()] = typeText(value), alias
		}
	}
	for _, decl := range file.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok {
			continue
		}
		for _, spec := range group.Specs {
			if s, ok := spec.(*ast.TypeSpec); ok && s.Assign.IsValid() {
				add(s.Name, s.Type)
			}
			if s, ok := spec.(*ast.ValueSpec); ok && group.Tok == token.CONST {
				for i, value := range s.Values {
					add(s.Names[i], value)
				}
			}
		}
	}
}

// missing returns the promised lines that aren't there, even under another name.
func (m *module) missing(promised, there []string) []string {
	kept := make(map[string]bool)
	for _, line := range slices.Concat(there, m.internal) { // a name may have moved to an internal package
		kept[m.withoutAliases(line)] = true
	}
	return slices.DeleteFunc(slices.Clone(promised), func(line string) bool { return kept[m.withoutAliases(line)] })
}

var (
	// goLine splits a line into the package, the kind of declaration, the declared name or the type
	// that has the member, the member's name, and the rest.
	goLine   = regexp.MustCompile(`^go (\S+) (func \(\*?|\w+ )(\w+)(\.\w+|\) \w+|)(.*)$`)
	typeName = regexp.MustCompile(`\b(\w+\.)?[A-Z]\w*`)
)

// withoutAliases replaces each alias in a line with its target. A promise and today's declaration
// then read the same, wherever the names in them have moved.
func (m *module) withoutAliases(line string) string {
	parts := goLine.FindStringSubmatch(line)
	if parts == nil {
		return line
	}
	pkg, kind, member, rest := parts[1], parts[2], parts[4], parts[5]
	if kind != "const " { // the rest of a constant is its text
		rest = m.expand(pkg, rest)
	}
	declared := m.resolve(goName{pkg, parts[3]})
	return "go " + declared.pkg + " " + kind + declared.name + member + rest
}

// expand returns a type that was written in pkg without aliases, and with the package of each name.
func (m *module) expand(pkg, text string) string {
	return typeName.ReplaceAllStringFunc(text, func(written string) string {
		name, isAlias := m.qualified[written]
		if !strings.Contains(written, ".") {
			name = goName{pkg, written}
		} else if !isAlias {
			return written
		}
		name = m.resolve(name)
		if literal, ok := m.literals[name]; ok {
			return m.expand(name.pkg, literal)
		}
		return name.String()
	})
}

func (m *module) resolve(name goName) goName {
	if target, ok := m.aliases[name]; ok {
		return m.resolve(target)
	}
	return name
}

// packageLines returns a line for each exported name of a package.
func packageLines(prefix string, p *doc.Package) (lines []string) {
	values, functions := slices.Concat(p.Consts, p.Vars), slices.Clone(p.Funcs)
	for _, t := range p.Types {
		values, functions = slices.Concat(values, t.Consts, t.Vars), slices.Concat(functions, t.Funcs, t.Methods)
		for _, spec := range t.Decl.Specs {
			lines = append(lines, typeLines(prefix, spec.(*ast.TypeSpec))...)
		}
	}
	for _, f := range functions {
		receiver := ""
		if f.Recv != "" {
			receiver = "(" + f.Recv + ") "
		}
		lines = append(lines, prefix+"func "+receiver+f.Name+strings.TrimPrefix(typeText(f.Decl.Type), "func"))
	}
	for _, group := range values {
		for _, spec := range group.Decl.Specs {
			spec := spec.(*ast.ValueSpec)
			for i, name := range spec.Names {
				line := prefix + group.Decl.Tok.String() + " " + name.Name
				// The text of a constant is part of the API. A number is a limit, which may grow.
				if i < len(spec.Values) {
					if text, ok := spec.Values[i].(*ast.BasicLit); ok && text.Kind == token.STRING {
						line += " = " + text.Value
					}
				}
				if name.IsExported() {
					lines = append(lines, line)
				}
			}
		}
	}
	return lines
}

// typeLines returns a line for a type and for each of its fields, or methods of an interface.
func typeLines(prefix string, spec *ast.TypeSpec) (lines []string) {
	var members *ast.FieldList
	kind := ""
	switch t := spec.Type.(type) {
	case *ast.StructType:
		members, kind = t.Fields, "struct"
	case *ast.InterfaceType:
		members, kind = t.Methods, "interface"
	default:
		kind = typeText(t)
	}
	if spec.Assign.IsValid() {
		kind = "= " + kind
	}
	lines = append(lines, prefix+"type "+spec.Name.Name+" "+kind)
	if members == nil {
		return lines
	}
	for _, m := range members.List {
		text := typeText(m.Type)
		if m.Tag != nil {
			text += " " + reflect.StructTag(strings.Trim(m.Tag.Value, "`")).Get("json")
		}
		if len(m.Names) == 0 {
			lines = append(lines, prefix+"embedded "+spec.Name.Name+" "+text)
		}
		for _, name := range m.Names {
			lines = append(lines, prefix+"member "+spec.Name.Name+"."+name.Name+" "+text)
		}
	}
	return lines
}

// typeText returns a type in one line, without the names of parameters, which don't matter to
// callers.
func typeText(t ast.Expr) string {
	ast.Inspect(t, func(n ast.Node) bool {
		f, ok := n.(*ast.FuncType)
		if !ok {
			return true
		}
		for _, list := range []*ast.FieldList{f.Params, f.Results} {
			if list == nil {
				continue
			}
			var unnamed []*ast.Field
			for _, field := range list.List {
				for range max(1, len(field.Names)) {
					unnamed = append(unnamed, &ast.Field{Type: field.Type})
				}
			}
			list.List = unnamed
		}
		return true
	})
	return types.ExprString(t)
}

func TestANameMayMoveIfItLeavesAnAlias(t *testing.T) {
	t.Parallel()
	const declarations = `
		const Kind = "mark"
		type Mark struct{ Next *Mark }
		func (m *Mark) Mark() Mark { return *m }`
	read := func(old, moved string) *module {
		old = `import "github.com/oncelog/oncelog/internal/moved"; ` + old
		return readModule(t, fstest.MapFS{
			"old/a.go":            {Data: []byte("package old; " + old)},
			"internal/moved/a.go": {Data: []byte("package moved; " + moved)},
			"user/a.go":           {Data: []byte("package user; func Use(old.Mark) {}")},
		})
	}
	promised := read(declarations, "").public
	require.Len(t, promised, 5)

	const aliases = "const Kind = moved.Kind; type Mark = moved.Hash"
	moved := strings.NewReplacer("Mark()", "Mark()", "Mark", "Hash").Replace(declarations) // only the type's name
	for _, c := range []struct{ old, from, to, missing string }{
		{aliases, "", "", ""},
		{aliases, `"mark"`, `"hash"`, `const Kind = "mark"`},
		{aliases, "Next *Hash", "Next Hash", "member Mark.Next *Mark"},
		{aliases, "Mark()", "Hash()", "func (*Mark) Mark() Mark"},
		{"type Mark = moved.Hash", "", "", `const Kind = "mark"`},
		{
			"const Kind = moved.Kind", "Hash", "Mark",
			"func (*Mark) Mark() Mark; type Mark struct; member Mark.Next *Mark",
		},
	} {
		now := read(c.old, strings.ReplaceAll(moved, c.from, c.to))
		var want []string
		for line := range strings.SplitSeq(c.missing, "; ") {
			if line != "" {
				want = append(want, "go oncelog/old "+line)
			}
		}
		require.ElementsMatch(t, want, now.missing(promised, now.public), c)
	}
}

func TestAFunctionTypeMayGetAnAliasButNoNewType(t *testing.T) {
	t.Parallel()
	promised := []string{"go oncelog/a func Each(func(Row))"}
	for declaration, missing := range map[string][]string{"Use = func(r Row)": {}, "Use func(r Row)": promised} {
		now := readModule(t, fstest.MapFS{"a/a.go": {Data: []byte("package a; func Each(Use) {}; type " + declaration)}})
		require.Equal(t, missing, now.missing(promised, now.public))
	}
}

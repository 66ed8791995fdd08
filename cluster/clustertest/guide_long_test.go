//go:build long

package clustertest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const repository = "../.."

// The examples of the README and the guides work in a new module, with the guides' own commands.
func TestTheDocumentsInAnotherModule(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	guide := readFile(t, repository, "docs/go.md") + readFile(t, repository, "docs/testing.md")
	code := codeBlocks(guide+readFile(t, repository, "README.md"), "go")
	require.Len(t, code, 7)
	newClient, service, trialTest, tests, holdTest := code[0], code[1], code[2], code[3]+code[5], code[4]
	require.Equal(t, readFile(t, repository, "docs/examples/billing/trial_test.go"), trialTest)
	commands := codeBlocks(guide, "sh")
	getClient := commands[0]
	getClustertest := commands[slices.IndexFunc(commands, func(c string) bool { return strings.Contains(c, "testify") })]
	embedding := readFile(t, repository, "docs/embedding.md")
	// Offline, Go can't look up the latest version.
	version := regexp.MustCompile(`testify (v\S+)`).FindStringSubmatch(readFile(t, repository, "go.mod"))[1]
	getClustertest = strings.Replace(getClustertest, "testify/require", "testify/require@"+version, 1)
	// The new modules stay offline, so this fetches what they need, unless Go already has it.
	runScript(t, repository, "go mod graph; "+inWorkspace(t, ".")+"go list -test -deps . ./httpapi/client ./docs/examples/embedded")

	t.Run("the client and a test", func(t *testing.T) {
		m := newModule(t)
		m.write("billing.go", service)
		m.write("connect.go", `package billing
			import "github.com/oncelog/oncelog/httpapi/client"
			func connect() (*client.Client, error) {
			`+newClient+`return log, err }`)
		m.run(getClient + "go build; go mod tidy")
		require.NotRegexp(t, `pebble|hashicorp`, readFile(t, m.dir, "go.sum"), "users of the client download the server")

		m.write("billing_test.go", tests)
		m.write("trial_test.go", trialTest)
		m.write("hold_test.go", holdTest)
		m.write("faults_test.go", strings.Replace(readFile(t, ".", "synctest_test.go"), "clustertest_test", "billing", 1))
		m.run(getClustertest)
		require.Equal(t, 5, strings.Count(m.compile(".", "go test -vet=off -v"), "--- PASS"))
		m.write("billing.go", strings.Replace(service, "event.EventID = order", "", 1))
		require.Contains(t, m.compile(".", "! go test -vet=off -run TestARetryChargesOnce"), "charged 2 times")
	})

	// Libraries such as serf v0.10 and Vault's SDK import this package.
	t.Run("the client next to an older library", func(t *testing.T) {
		m := newModule(t)
		m.write("billing.go", service)
		m.write("metrics.go", `package billing; import _ "github.com/hashicorp/go-metrics/compat"`)
		m.run(getClient + "go list -mod=mod -deps .")
	})

	// The shop's own test runs its replicas. With -help, it only checks the flags.
	t.Run("the shop", func(t *testing.T) {
		getShop, runShop, _ := strings.Cut(strings.TrimSpace(codeBlocks(embedding, "sh")[0]), "\n")
		m := newModule(t)
		m.run(getShop)
		guideCode := codeBlocks(embedding, "go")
		require.Contains(t, readFile(t, repository, "docs/examples/embedded/main.go"), guideCode[len(guideCode)-1], "how a replica retires")
		require.Contains(t, m.compile("github.com/oncelog/oncelog/docs/examples/embedded", "i=1; "+runShop+" -help"), "-gossip")
	})

	t.Run("an embedded cluster", func(t *testing.T) {
		m := newModule(t)
		m.write("poll_test.go", embeddingImports+strings.Join(codeBlocks(embedding, "go"), "\n")+workerTest+`
			func Example() {
				ctx := context.Background()
				config := node.Config{DataDir: "data", RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", DisableHTTP: true}
				order, _ := oncelog.NewEvent("order", "{}")
				`+code[6]+`
				fmt.Println(err)
				// Output:
				// orders: 1
				// <nil>
			}`)
		m.run("go get github.com/oncelog/oncelog/cluster/clustertest")
		require.Equal(t, 3, strings.Count(m.compile(".", "go test -vet=off -v"), "--- PASS"))
	})
}

// embeddingImports is what an editor would add to the code of docs/embedding.md.
const embeddingImports = `package poll
	import (
		"context"; "errors"; "fmt"; "io"; "log/slog"; "net"; "net/http"; "os/signal"; "syscall"; "testing"; "testing/synctest"; "time"

		"golang.org/x/sync/errgroup"

		"github.com/oncelog/oncelog"
		"github.com/oncelog/oncelog/cluster/clustertest"
		"github.com/oncelog/oncelog/httpapi/client"
		"github.com/oncelog/oncelog/node"
	)
`

// workerTest fails if a replica of docs/embedding.md ends with its worker, or if the worker doesn't start again.
const workerTest = `
	func TestAReplicaOutlivesItsConsumer(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			events := clustertest.Start(t, clustertest.WithService(serve)).Client()
			for range 2 {
				time.Sleep(20 * time.Second)
				if err := events.RemoveConsumer(t.Context(), "thanks"); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
`

// module is a user's module, which gets oncelog from this repository and its dependencies from Go's cache.
type module struct {
	t *testing.T
	// dir has the module, and root this repository.
	dir, root string
}

func newModule(t *testing.T) module {
	t.Helper()
	root, err := filepath.Abs(repository)
	require.NoError(t, err)
	m := module{t, t.TempDir(), root}
	m.run("go mod init example.com/billing")
	m.write("go.mod", readFile(t, m.dir, "go.mod")+`replace github.com/oncelog/oncelog => "`+root+`"`)
	return m
}

func (m module) write(name, text string) {
	m.t.Helper()
	require.NoError(m.t, os.WriteFile(filepath.Join(m.dir, name), []byte(text), 0o600))
}

func (m module) run(script string) string {
	m.t.Helper()
	return runScript(m.t, m.dir, "export GOPROXY=off GOSUMDB=off; "+script)
}

// compile runs a script that compiles a package, whose imports the module must provide. With -trimpath, Go would compile
// oncelog again as a dependency. So the script runs in a workspace, where Go reuses this repository's packages.
func (m module) compile(pkg, script string) string {
	m.t.Helper()
	m.run("go list -deps " + pkg + "; go list -test -deps ./...")
	return m.run(inWorkspace(m.t, m.root) + "go work use .; " + script)
}

// inWorkspace returns the start of a script that runs in a new workspace with one module.
func inWorkspace(t *testing.T, module string) string {
	return fmt.Sprintf("export GOWORK=%q; go work init %q; ", filepath.Join(t.TempDir(), "go.work"), module)
}

// runScript returns the output of a shell script, which must succeed.
func runScript(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s\n%s", script, out)
	return string(out)
}

func readFile(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	return string(text)
}

func codeBlocks(document, language string) (blocks []string) {
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(document, -1) {
		blocks = append(blocks, block[1])
	}
	return blocks
}

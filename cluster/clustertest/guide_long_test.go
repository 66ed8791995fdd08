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
	require.Len(t, code, 6)
	newClient, service, tests, scaling, replica := code[0], code[1], code[2]+code[4], code[3], code[5]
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
		m.write("scaling_test.go", scalingPrelude+scaling)
		m.write("trial_test.go", readFile(t, repository, "docs/examples/billing/trial_test.go"))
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
		require.Contains(t, m.compile("github.com/oncelog/oncelog/docs/examples/embedded", "i=1; "+runShop+" -help"), "-gossip")
	})

	t.Run("an embedded cluster", func(t *testing.T) {
		m := newModule(t)
		m.write("poll_test.go", embeddingImports+strings.Join(codeBlocks(embedding, "go"), "\n")+viewTest+`
			func Example() {
				ctx := context.Background()
				config := node.Config{DataDir: "data", RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", DisableHTTP: true}
				order, _ := oncelog.NewEvent("order", "{}")
				`+replica+`
				fmt.Println(err)
				// Output:
				// orders: 1
				// <nil>
			}`)
		m.run("go get github.com/oncelog/oncelog/cluster/clustertest")
		require.Equal(t, 2, strings.Count(m.compile(".", "go test -vet=off -v"), "--- PASS"))
	})
}

// scalingPrelude has the imports and the service for the test that adds and retires replicas.
const scalingPrelude = `package billing
	import (
		"context"; "net"; "testing"; "testing/synctest"

		"github.com/oncelog/oncelog/cluster/clustertest"
		"github.com/oncelog/oncelog/node"
	)
	func serve(ctx context.Context, _ *node.Node, _ net.Listener) error { <-ctx.Done(); return nil }
`

// embeddingImports is what an editor would add to the code of docs/embedding.md.
const embeddingImports = `package poll
	import (
		"context"; "fmt"; "log/slog"; "net/http"; "net/http/httptest"; "testing"; "testing/synctest"

		"github.com/oncelog/oncelog"
		"github.com/oncelog/oncelog/cluster/clustertest"
		"github.com/oncelog/oncelog/httpapi/client"
		"github.com/oncelog/oncelog/node"
	)
`

// viewTest runs the view of docs/embedding.md. The shop's own tests cover the rest of that guide.
const viewTest = `
	func TestTheViewCountsEachVoteOnce(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			events := clustertest.Start(t).Client()
			for _, voter := range []string{"ada", "bob", "bob"} {
				vote, _ := oncelog.NewEvent("vote", map[string]string{"voter": voter})
				vote.EventID = voter
				if _, err := events.Publish(t.Context(), vote); err != nil {
					t.Fatal(err)
				}
			}
			page := httptest.NewRecorder()
			showVotes(events)(page, httptest.NewRequestWithContext(t.Context(), "GET", "/votes", nil))
			if votes := page.Body.String(); votes != "2" {
				t.Fatalf("the votes are %q", votes)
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

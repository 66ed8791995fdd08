//go:build long

package packages

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

func document(t *testing.T, path string) string {
	t.Helper()
	page, err := os.ReadFile(root + "/" + path)
	require.NoError(t, err)
	return string(page)
}

// createMeters runs the commands of a page that create meters.
func createMeters(t *testing.T, n nodes, page string) {
	t.Helper()
	commands := regexp.MustCompile("bin/oncelog (meter create [^`\n]*)").FindAllStringSubmatch(page, -1)
	require.NotEmpty(t, commands)
	for _, command := range commands {
		line := strings.TrimSuffix(command[1], " 2>/dev/null")
		run(t, "", environment(n.targets()), append([]string{nodetest.Program(t)}, strings.Fields(line)...)...)
	}
}

// The recipes' meters would count the events of other tests, so each page gets its own node. Both pages use the topic
// "usage", and a balance rejects usage without its amount.
func TestRecipes(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	meters, balances := ownNodes(t, cluster.Options{Nodes: 1}), ownNodes(t, cluster.Options{Nodes: 1})
	createMeters(t, meters, document(t, "docs/meters.md"))
	createMeters(t, balances, document(t, "docs/balances.md"))
	env := environment("METERS="+meters.Targets()[0], "BALANCES="+balances.Targets()[0])
	t.Log(run(t, "", env, python, "testdata/recipes_test.py"))
}

// These recipes change the guide's wallet, and need a retention rule, so they get another node.
func TestRecipesForARunningBalance(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	n := ownNodes(t, cluster.Options{Nodes: 1})
	run(t, "", environment(n.targets(), binary(t)), python, "testdata/changes_test.py")
}

func TestSubscriptionsRenewWithoutAJob(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	t.Log(run(t, "", environment(binary(t)), python, "testdata/subscriptions_test.py"))
}

func TestTheRecipeForCancelingAJob(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	t.Log(run(t, "", environment(ownNodes(t, cluster.Options{Nodes: 1}).targets()), python, "testdata/canceling_test.py"))
}

func TestTheRecipesForJobs(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	skipUnless(t, canImport(t, python, "freezegun"))
	// Each test gets its own time limit, because a busy machine needs minutes for all of them.
	tests := regexp.MustCompile(`def (test_\w+)`).FindAllStringSubmatch(document(t, "cluster/e2e/interop/packages/testdata/jobs_test.py"), -1)
	require.NotEmpty(t, tests)
	for _, test := range tests {
		t.Run(test[1], func(t *testing.T) {
			t.Parallel()
			run(t, "", environment(binary(t)), python, "testdata/jobs_test.py", "Recipes."+test[1])
		})
	}
}

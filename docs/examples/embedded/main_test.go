package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/security"
)

// mailboxVariable makes the test binary run the example instead. It names the file that lists the mails.
const mailboxVariable = "EMBEDDED_TEST_MAILBOX"

func TestMain(m *testing.M) {
	if os.Getenv(mailboxVariable) == "" {
		m.Run()
		return
	}
	if err := run(shop{mail: mailToFile, log: slog.Default()}); err != nil {
		log.Fatal(err)
	}
}

// mailToFile adds the order's id to the mailbox. As the cart says, it then takes its time, waits for a file, or panics.
func mailToFile(_ context.Context, order oncelog.Event) error {
	var cart struct {
		Milliseconds int
		Panic        bool
		Awaits       string
	}
	if err := json.Unmarshal(order.Payload, &cart); err != nil {
		return err
	}
	mailbox, err := os.OpenFile(os.Getenv(mailboxVariable), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(mailbox, order.EventID)
	err = errors.Join(err, mailbox.Close())
	if cart.Panic {
		panic("a bug in the mailer")
	}
	time.Sleep(time.Duration(cart.Milliseconds) * time.Millisecond)
	for cart.Awaits != "" && !exists(cart.Awaits) {
		time.Sleep(20 * time.Millisecond)
	}
	return err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// replicas are processes of the example. The first three found the cluster, and three more can join it.
type replicas struct {
	t *testing.T
	// plan has the shop's addresses and directories, and apis the addresses of oncelog's own API.
	plan, apis []*cluster.Node
	flags      []string
	mailbox    string
	// outputs has the file that each replica logs to.
	outputs   map[int]string
	processes map[int]*exec.Cmd
	http      *http.Client
}

// planNodes returns six nodes that never start. They only provide ports and directories.
func planNodes(t *testing.T) []*cluster.Node {
	t.Helper()
	plan, err := cluster.NewInProcess(cluster.Options{Nodes: 6, Dir: t.TempDir()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, plan.Close()) })
	return plan.Nodes()
}

func startReplicas(t *testing.T, flags ...string) *replicas {
	t.Helper()
	testenv.Slow(t)
	r := &replicas{
		t: t, plan: planNodes(t), apis: planNodes(t), flags: flags, mailbox: filepath.Join(t.TempDir(), "mailbox"),
		outputs: make(map[int]string), processes: make(map[int]*exec.Cmd),
		http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
	}
	require.NoError(t, os.WriteFile(r.mailbox, nil, 0o600))
	r.start(0, 1, 2)
	return r
}

// flagsOf returns a replica's command line.
func (r *replicas) flagsOf(i int) []string {
	n, at := r.plan[i], r.plan[i].Addresses()
	flags := []string{
		"-name", n.Name(), "-dir", n.Dir(), "-http", at.HTTP, "-raft", at.Raft, "-gossip", at.Gossip, "-api", r.apis[i].Addresses().HTTP,
	}
	known := r.plan[:3]
	if i >= 3 {
		known = r.plan
	}
	var join []string
	for _, other := range known {
		join = append(join, other.Addresses().Gossip)
	}
	return slices.Concat(flags, []string{"-join", strings.Join(join, ",")}, r.flags)
}

// start starts some replicas, and waits until they are ready.
func (r *replicas) start(numbers ...int) {
	r.t.Helper()
	for _, i := range numbers {
		output, err := os.Create(filepath.Join(r.t.TempDir(), "output"))
		require.NoError(r.t, err)
		process := exec.CommandContext(r.t.Context(), os.Args[0], r.flagsOf(i)...)
		process.Env = append(os.Environ(), mailboxVariable+"="+r.mailbox)
		process.Stderr = io.MultiWriter(r.t.Output(), output)
		require.NoError(r.t, process.Start())
		r.t.Cleanup(func() {
			_ = process.Wait()
			_ = output.Close()
		})
		r.processes[i] = process
		r.outputs[i] = output.Name()
	}
	for _, i := range numbers {
		require.Equal(r.t, "200", r.send(i, http.MethodGet, "/ready", ""))
	}
}

// stop sends SIGTERM to some replicas, and requires that each exits with 0.
func (r *replicas) stop(numbers ...int) {
	r.t.Helper()
	for _, i := range numbers {
		require.NoError(r.t, r.processes[i].Process.Signal(syscall.SIGTERM))
	}
	for _, i := range numbers {
		require.NoError(r.t, r.processes[i].Wait())
		delete(r.processes, i)
	}
}

// awaitOutput waits until each replica has logged a text.
func (r *replicas) awaitOutput(text string) {
	r.t.Helper()
	for i := range r.processes {
		testenv.Eventually(r.t, func() bool {
			output, err := os.ReadFile(r.outputs[i])
			return err == nil && strings.Contains(string(output), text)
		}, 2*time.Minute, 20*time.Millisecond, "replica ", i, " logs ", text)
	}
}

// send repeats a request while the replica is unavailable.
func (r *replicas) send(i int, method, path, body string) (response string) {
	r.t.Helper()
	testenv.Eventually(r.t, func() bool {
		response = send(r.t, r.http, method, r.plan[i].URL()+path, body)
		return strings.HasPrefix(response, "2") || strings.HasPrefix(response, "4")
	}, 2*time.Minute, 20*time.Millisecond, method, " ", path)
	return response
}

// order places an order at a replica, and requires that all replicas show it immediately.
func (r *replicas) order(i int, id, cart string) {
	r.t.Helper()
	require.Equal(r.t, "204", r.send(i, http.MethodPut, "/orders/"+id, cart))
	for other := range r.processes {
		require.Contains(r.t, r.send(other, http.MethodGet, "/orders/"+id, ""), `200 {"cart":`+cart)
	}
}

func (r *replicas) awaitConfirmed(id string) {
	r.t.Helper()
	for i := range r.processes {
		testenv.Eventually(r.t, func() bool {
			return strings.Contains(r.send(i, http.MethodGet, "/orders/"+id, ""), `"confirmed":true`)
		}, 2*time.Minute, 20*time.Millisecond, id, " is confirmed")
	}
}

// mailsOf returns how often a handler has begun with an order.
func (r *replicas) mailsOf(id string) int {
	r.t.Helper()
	text, err := os.ReadFile(r.mailbox)
	require.NoError(r.t, err)
	return len(slices.DeleteFunc(strings.Fields(string(text)), func(other string) bool { return other != id }))
}

func (r *replicas) awaitMails(id string, count int) {
	r.t.Helper()
	testenv.Eventually(r.t, func() bool { return r.mailsOf(id) >= count }, 2*time.Minute, 10*time.Millisecond, "mails of ", id)
}

func TestRestartsRepeatNoJob(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	_, err := security.Create(secret)
	require.NoError(t, err)
	r := startReplicas(t, "-secret-file", secret)

	var ids []string
	for i := range 3 {
		for j := range 6 {
			ids = append(ids, fmt.Sprintf("%d-%d", i, j))
			r.order(j%3, ids[len(ids)-1], `{"milliseconds":300}`)
		}
		r.stop(i)
		r.start(i)
	}

	ids = append(ids, "slow")
	r.order(0, "slow", `{"milliseconds":5000}`)
	r.awaitMails("slow", 1)
	r.stop(0, 1, 2)
	r.start(0, 1, 2)
	for _, id := range ids {
		r.awaitConfirmed(id)
		require.Equal(t, 1, r.mailsOf(id), id)
	}
}

func TestNeitherAPanicNorAKillLosesAnOrder(t *testing.T) {
	t.Parallel()
	r := startReplicas(t)
	r.order(0, "poison", `{"panic":true}`)
	r.awaitMails("poison", 2)

	for i := range 3 {
		r.order(i, fmt.Sprint(i), `{"milliseconds":300}`)
		require.NoError(t, r.processes[i].Process.Kill())
		require.ErrorContains(t, r.processes[i].Wait(), "killed", "no panic has ended it")
		r.start(i)
	}
	for i := range 3 {
		r.awaitConfirmed(fmt.Sprint(i))
	}
	r.stop(0, 1, 2)
}

func TestTheShopTakesOrdersThroughEverydayOperations(t *testing.T) {
	t.Parallel()
	r, ctx := startReplicas(t), t.Context()
	admin, err := client.New([]string{r.apis[0].URL(), r.apis[3].URL()})
	require.NoError(t, err)
	defer admin.Close()
	var taken []string
	orderEverywhere := func(step string) (ids []string) {
		for i := range r.processes {
			id := fmt.Sprint(step, i)
			r.order(i, id, `{"milliseconds":300}`)
			ids = append(ids, id)
		}
		taken = append(taken, ids...)
		return ids
	}
	awaitAllConfirmed := func() {
		for _, id := range taken {
			r.awaitConfirmed(id)
		}
	}
	awaitVoters := func(count int) {
		testenv.Eventually(t, func() bool {
			c, err := admin.Cluster(ctx)
			return err == nil && c.Voters == count
		}, 2*time.Minute, 50*time.Millisecond, count, " voters")
	}

	// The mail server hangs, and retention removes orders that no worker has begun with.
	repaired := filepath.Join(t.TempDir(), "repaired")
	for i := range 50 {
		r.order(0, fmt.Sprint("expired", i), fmt.Sprintf(`{"awaits":%q}`, repaired))
	}
	require.NoError(t, admin.SetRetention(ctx, oncelog.RetentionRule{Topic: "order", MaxEvents: 1}))
	testenv.Eventually(t, func() bool {
		c, err := admin.ConsumerState(ctx, "mail")
		return err == nil && c.Blocked == oncelog.BlockedByRetention
	}, 2*time.Minute, 50*time.Millisecond, "retention overtakes the consumer")
	require.NoError(t, admin.RemoveRetention(ctx, "order"))
	require.NoError(t, os.WriteFile(repaired, nil, 0o600))
	r.awaitOutput("the worker will start again")
	r.stop(2)
	r.start(2)
	r.awaitOutput("the worker will start again")
	orderEverywhere("overtaken")
	_, err = admin.SeekConsumer(ctx, "mail", 0)
	require.NoError(t, err)
	awaitAllConfirmed()

	require.NoError(t, admin.RemoveConsumer(ctx, "mail"))
	orderEverywhere("removed")
	awaitAllConfirmed()
	r.awaitMails("overtaken0", 2) // The guide warns of this.

	r.start(3, 4, 5)
	awaitVoters(5)
	var duringMove []string
	for old := range 3 {
		duringMove = append(duringMove, orderEverywhere(fmt.Sprint("move", old, "-"))...)
		r.stop(old)
	}
	awaitVoters(3)
	r.stop(3)
	orderEverywhere("moved")
	r.start(3)
	awaitAllConfirmed()
	for _, id := range duringMove {
		require.Equal(t, 1, r.mailsOf(id), id)
	}
	r.stop(3, 4, 5)
}

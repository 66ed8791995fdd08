package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
	"github.com/oncelog/oncelog/node/security"
	"github.com/oncelog/oncelog/node/testenv"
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

// mailToFile adds the order's id to the mailbox. It then takes as long as the cart says, or panics.
func mailToFile(_ context.Context, order oncelog.Event) error {
	var cart struct {
		Milliseconds int
		Panic        bool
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
	return err
}

// replicas are three processes of the example.
type replicas struct {
	t         *testing.T
	plan      []*cluster.Node
	flags     []string
	mailbox   string
	processes [3]*exec.Cmd
	http      *http.Client
}

func startReplicas(t *testing.T, flags ...string) *replicas {
	t.Helper()
	testenv.Slow(t)
	// This cluster never starts. It only provides ports and directories.
	plan, err := cluster.NewInProcess(cluster.Options{Dir: t.TempDir()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, plan.Close()) })
	var join []string
	for _, n := range plan.Nodes() {
		join = append(join, n.Addresses().Gossip)
	}
	r := &replicas{
		t: t, plan: plan.Nodes(), flags: append(flags, "-join", strings.Join(join, ",")),
		mailbox: filepath.Join(t.TempDir(), "mailbox"), http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
	}
	require.NoError(t, os.WriteFile(r.mailbox, nil, 0o600))
	r.start(0, 1, 2)
	return r
}

// start starts some replicas, and waits until they are ready.
func (r *replicas) start(numbers ...int) {
	r.t.Helper()
	for _, i := range numbers {
		n, at := r.plan[i], r.plan[i].Addresses()
		own := []string{"-name", n.Name(), "-dir", n.Dir(), "-http", at.HTTP, "-raft", at.Raft, "-gossip", at.Gossip}
		process := exec.CommandContext(r.t.Context(), os.Args[0], slices.Concat(own, r.flags)...)
		process.Env = append(os.Environ(), mailboxVariable+"="+r.mailbox)
		process.Stderr = r.t.Output()
		require.NoError(r.t, process.Start())
		r.t.Cleanup(func() { _ = process.Wait() })
		r.processes[i] = process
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
	testenv.Eventually(r.t, func() bool {
		return strings.Contains(r.send(0, http.MethodGet, "/orders/"+id, ""), `"confirmed":true`)
	}, 2*time.Minute, 20*time.Millisecond, id, " is confirmed")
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
	for i := range r.processes {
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

	for i := range r.processes {
		r.order(i, fmt.Sprint(i), `{"milliseconds":300}`)
		require.NoError(t, r.processes[i].Process.Kill())
		require.ErrorContains(t, r.processes[i].Wait(), "killed", "no panic has ended it")
		r.start(i)
	}
	for i := range r.processes {
		r.awaitConfirmed(fmt.Sprint(i))
	}
	r.stop(0, 1, 2)
}

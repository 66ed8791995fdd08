package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

const clusterCommands = `  load         turn steady publishing with duplicates on or off
  kill NODE    end a node with kill -9
  stop NODE    stop a node cleanly
  freeze NODE  suspend a node's process
  cut NODE     cut a node off from the others; clients still reach it
  slow NODE    delay a node's links, and show what that does to writes
  start NODE   start a node that is down, or resume a frozen one
  heal         bring back all nodes and links
  add          start a node with a new name and an empty directory
  retire NODE  stop a node cleanly, and never start it again
  check        verify that each node has each acknowledged event once
  status       show the nodes, who votes, and the load
  help         list these commands
  quit         stop all nodes

NODE is a name such as n1, or "leader". "start leader" undoes "kill leader".`

// session carries out the commands that someone types into "oncelog cluster". Only one goroutine uses it,
// so its messages never interrupt each other.
type session struct {
	console *console.Console
	nodes   *cluster.Cluster
	// links is nil if the cluster has a secret.
	links             *cluster.Links
	cut, slow, frozen map[*cluster.Node]bool
	// lastLeader is the node that the word "leader" last stood for, or nil.
	lastLeader *cluster.Node
	leaders    *leaderWatch
	load       steadyLoad
	// verdict is the program's result. It's an error once a check, or a command of a script, has failed.
	verdict error
}

// runSession carries out commands until "quit", the end of the input or the end of ctx.
func runSession(
	ctx context.Context, c *console.Console, nodes *cluster.Cluster, hasLinks bool, failures <-chan cluster.Failure,
) (err error) {
	s := &session{
		console: c, nodes: nodes, load: steadyLoad{nodes: nodes},
		cut: make(map[*cluster.Node]bool), slow: make(map[*cluster.Node]bool), frozen: make(map[*cluster.Node]bool),
	}
	if hasLinks {
		if s.links, err = nodes.Links(ctx); err != nil {
			return err
		}
		defer s.links.Heal() // so that the nodes can stop cleanly
	}
	defer s.resumeAll()
	ctx, cancel := context.WithCancel(ctx)
	s.leaders = newLeaderWatch()
	for _, n := range nodes.Nodes() {
		s.leaders.watch(ctx, n)
	}
	defer s.leaders.wait()
	defer s.load.stop()
	defer cancel()

	c.Say(`type a command, such as "load", "kill leader" or "help"`)
	s.report(ctx, s.announceLeader(ctx))
	s.serve(ctx, failures)
	return s.verdict
}

func (s *session) serve(ctx context.Context, failures <-chan cluster.Failure) {
	prompt := s.console.NewPrompt(ctx)
	defer prompt.Close()
	for {
		line, ok := s.awaitLine(ctx, prompt, failures)
		if !ok {
			prompt.EndLine()
			return
		}
		words := strings.Fields(strings.ToLower(strings.TrimPrefix(line, "\ufeff")))
		if len(words) > 0 && (words[0] == "quit" || words[0] == "exit") {
			return
		}
		err := s.execute(ctx, words)
		s.report(ctx, err)
		// A person sees the error, but a script would pass without having tested anything.
		if err != nil && !prompt.IsTerminal() && s.verdict == nil {
			s.verdict = fmt.Errorf("the command %q has failed", strings.Join(words, " "))
		}
	}
}

// awaitLine reports what happens to the nodes until a line arrives. It returns false if the input or ctx ends.
func (s *session) awaitLine(ctx context.Context, prompt *console.Prompt, failures <-chan cluster.Failure) (string, bool) {
	next := prompt.Next()
	for {
		select {
		case line, ok := <-next:
			return line, ok
		case <-s.leaders.changed:
			prompt.Interrupt(s.printLeaderChanges)
		case f := <-failures:
			delete(s.frozen, f.Node)
			prompt.Interrupt(func() {
				printFailure(s.console, f)
				s.console.Say(`type "start %s" to start it again`, f.Node.Name())
			})
		case <-ctx.Done():
			return "", false
		}
	}
}

// report prints a command's error, unless Ctrl-C has interrupted the command.
func (s *session) report(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.console.Say("%v", err)
	}
}

func (s *session) execute(ctx context.Context, words []string) error {
	if len(words) == 0 {
		return nil
	}
	forCluster := map[string]func(context.Context) error{
		"load": s.toggleLoad, "heal": s.heal, "check": s.check, "status": s.status, "help": s.help, "add": s.add,
	}
	forNode := map[string]func(context.Context, *cluster.Node) error{
		"kill": s.kill, "stop": s.stop, "freeze": s.freeze, "cut": s.cutOff, "slow": s.slowDown, "start": s.start,
		"retire": s.retire,
	}
	name, args := words[0], words[1:]
	if command := forCluster[name]; command != nil {
		if len(args) > 0 {
			return fmt.Errorf("%s takes no arguments", name)
		}
		return command(ctx)
	}
	command := forNode[name]
	if command == nil {
		return fmt.Errorf(`there is no command %q; "help" lists them`, strings.Join(words, " "))
	}
	if len(args) != 1 {
		return fmt.Errorf(`name one node, as in "%s n1" or "%[1]s leader"`, name)
	}
	n, err := s.find(ctx, name, args[0])
	if err != nil {
		return err
	}
	if err := command(ctx, n); err != nil {
		return err
	}
	return s.announceLeader(ctx)
}

// find returns the node that a command's argument stands for.
func (s *session) find(ctx context.Context, command, name string) (*cluster.Node, error) {
	if n := s.nodes.Node(name); n != nil {
		return n, nil
	}
	if name != "leader" {
		return nil, fmt.Errorf(`there is no node %q; use %s, or "leader"`, name, strings.Join(namesOf(s.nodes.Nodes()), ", "))
	}
	// The current leader needs no start, so "start leader" undoes "kill leader".
	if command == "start" && s.lastLeader != nil {
		return s.lastLeader, nil
	}
	leader, err := s.leader(ctx)
	if err != nil {
		return nil, err
	}
	s.lastLeader = leader
	return leader, nil
}

// connected returns the nodes that are running, and are neither frozen nor cut off.
func (s *session) connected() []*cluster.Node {
	return slices.DeleteFunc(s.nodes.Alive(), func(n *cluster.Node) bool { return s.cut[n] })
}

var errNoMajority = errors.New(`there is no majority, so no node leads and nothing is stored; type "heal"`)

// leader waits for the majority's leader.
func (s *session) leader(ctx context.Context) (*cluster.Node, error) {
	connected := s.connected()
	if !s.nodes.HasMajority(ctx, connected...) {
		return nil, errNoMajority
	}
	return s.nodes.LeaderAmong(ctx, connected...)
}

// announceLeader waits for the election that a command may have caused, so that its result appears before
// the next prompt.
func (s *session) announceLeader(ctx context.Context) error {
	leader, err := s.leader(ctx)
	if errors.Is(err, errNoMajority) { // the command may have been meant to cause that
		s.console.Say("%v", err)
		return nil
	}
	if err != nil {
		return err
	}
	s.leaders.ask(ctx, leader)
	s.printLeaderChanges()
	return nil
}

func (s *session) printLeaderChanges() {
	for _, change := range s.leaders.take() {
		s.console.Print("%s", change)
	}
}

func (s *session) help(context.Context) error {
	s.console.Print("%s", clusterCommands)
	return nil
}

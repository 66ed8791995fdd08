package nemesis

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// decisionTime is how long after a fault a leader can still act on the responses from before it.
const decisionTime = 3 * time.Second

// The rare states of a fleet.
const (
	promoted        = "a stand-by gets a vote"
	demoted         = "a voter loses its vote"
	removed         = "a member is forgotten or replaced"
	changeCutOff    = "a leader dies before its change is committed"
	startedOver     = "a forgotten node starts over"
	keptFiles       = "a forgotten node keeps its files"
	toldWhileUp     = "a running node learns that it was forgotten"
	regressionFound = "a node finds its disk rolled back"
	fullFleet       = "twelve replicas run"
	foundersGone    = "no founder is a member"
	servedInFault   = "a majority of the voters serves during a fault"
)

var changeStates = map[string]string{"AddVoter": promoted, "DemoteVoter": demoted, "RemoveServer": removed}

// configuration maps the id of each member to whether it votes.
type configuration map[string]bool

func (c configuration) voters() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c)), func(id string) bool { return !c[id] })
}

// hasMajority reports whether more than half of the voters count.
func (c configuration) hasMajority(counts func(id string) bool) bool {
	all := len(c.voters())
	return len(slices.DeleteFunc(c.voters(), counts)) < all-all/2
}

// proposal is a configuration that a leader has appended to its log. command and subject say what has changed.
type proposal struct {
	configuration
	leader, command, subject string
}

// votes follows the changes of members in Raft's own output, and checks each one. So it doesn't rely on what the nodes
// say about themselves. It's safe for concurrent use.
type votes struct {
	// proposals only gets what happens while someone waits for it.
	proposals chan proposal

	// mu guards the fields below.
	mu sync.Mutex
	// possible has the last configuration that is known to be committed, and all that were proposed after it.
	possible  []proposal
	founders  []string
	foundings int
	// crashedAt has the members that have crashed, and haven't started again, by their ids.
	crashedAt map[string]time.Time
	reached   counts
	broken    []error
}

func newVotes() *votes {
	v := &votes{proposals: make(chan proposal), crashedAt: make(map[string]time.Time), reached: make(counts)}
	for _, state := range []string{
		promoted, demoted, removed, changeCutOff, startedOver, keptFiles, toldWhileUp, regressionFound, fullFleet,
		foundersGone, servedInFault,
	} {
		v.reached[state] = 0
	}
	return v
}

// idOf returns the id in a node's directory, or "" if there is none.
func idOf(n *cluster.Node) string {
	id, err := rig.NodeID(n)
	if err != nil {
		return ""
	}
	return id
}

// begin records the first configuration.
func (v *votes) begin(founders []*cluster.Node) {
	v.mu.Lock()
	defer v.mu.Unlock()
	first := make(configuration)
	for _, n := range founders {
		first[idOf(n)] = true
	}
	v.founders = first.voters()
	v.possible = []proposal{{configuration: first}}
}

func (v *votes) see(node string, r slog.Record) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch r.Message {
	case "founding a cluster":
		if v.foundings++; v.foundings > 1 {
			v.fail("%s founds a second cluster", node)
		}
	case "updating configuration":
		p := proposalIn(node, r)
		v.check(p)
		v.possible = append(v.possible, p)
		offer(v.proposals, p)
	case "membership changed":
		v.commit(node)
	}
}

var serverInOutput = regexp.MustCompile(`Suffrage:(\w+) ID:(\S+)`)

func proposalIn(node string, r slog.Record) proposal {
	fields := make(map[string]string)
	for a := range r.Attrs {
		fields[a.Key] = a.Value.String()
	}
	p := proposal{configuration: make(configuration), leader: node, command: fields["command"], subject: fields["server-id"]}
	for _, server := range serverInOutput.FindAllStringSubmatch(fields["servers"], -1) {
		p.configuration[server[2]] = server[1] == "Voter"
	}
	return p
}

// check checks a change that a leader is about to make. The caller must hold mu.
func (v *votes) check(p proposal) {
	if len(p.voters()) < minReplicas {
		v.fail("%s leaves %d voters with %s %s", p.leader, len(p.voters()), p.command, p.subject)
	}
	mayRespond := func(id string) bool {
		at, hasCrashed := v.crashedAt[id]
		return !hasCrashed || time.Since(at) < decisionTime
	}
	if p.command == "DemoteVoter" && !p.hasMajority(mayRespond) {
		v.fail("%s demotes %s, although no majority of the remaining voters is running", p.leader, p.subject)
	}
}

// commit records that a leader's last proposal is committed. The caller must hold mu.
func (v *votes) commit(leader string) {
	for i, p := range slices.Backward(v.possible) {
		if p.leader != leader {
			continue
		}
		v.possible = v.possible[i:]
		if state, isRare := changeStates[p.command]; isRare {
			v.reached[state]++
		}
		if !slices.ContainsFunc(v.founders, p.has) {
			v.reached[foundersGone] = 1
		}
		return
	}
}

func (c configuration) has(id string) bool {
	_, isMember := c[id]
	return isMember
}

func (v *votes) fail(format string, args ...any) {
	v.broken = append(v.broken, fmt.Errorf("%s: %s", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...)))
}

// err returns the rules that the nodes have broken.
func (v *votes) err() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return errors.Join(v.broken...)
}

// inAny reports whether a condition holds for any configuration that may be the current one.
func (v *votes) inAny(holds func(configuration) bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.ContainsFunc(v.possible, func(p proposal) bool { return holds(p.configuration) })
}

func (v *votes) mayVote(id string) bool {
	return v.inAny(func(c configuration) bool { return c[id] })
}

func (v *votes) mayBeMember(id string) bool {
	return v.inAny(func(c configuration) bool { return c.has(id) })
}

// haveMajority reports whether some members form a majority, whichever configuration is the current one.
func (v *votes) haveMajority(ids []string) bool {
	return !v.inAny(func(c configuration) bool {
		return !c.hasMajority(func(id string) bool { return slices.Contains(ids, id) })
	})
}

// isUndecided reports whether a proposal may or may not be committed.
func (v *votes) isUndecided() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.possible) > 1
}

func (v *votes) noteCrash(id string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, hasCrashed := v.crashedAt[id]; !hasCrashed {
		v.crashedAt[id] = time.Now()
	}
}

func (v *votes) noteStart(id string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.crashedAt, id)
}

func (v *votes) reach(state string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.reached[state]++
}

// states returns how often each rare state was reached, including those that weren't.
func (v *votes) states() counts {
	v.mu.Lock()
	defer v.mu.Unlock()
	return maps.Clone(v.reached)
}

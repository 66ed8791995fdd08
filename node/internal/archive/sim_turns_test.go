package archive

import (
	"cmp"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// This file moves a node between hosts, with real copiers. sim_promises_test.go judges the outcomes.

// turnMoves has the moves by their letters. A history is a word of them.
var turnMoves = map[rune]func(*turns){
	'e': func(s *turns) { s.store(s.running) },
	'c': func(s *turns) { s.change(s.running) },
	'w': (*turns).wait,
	's': func(s *turns) { s.returnTo(s.running) },
	// Restore on a new host. An event or another change may arrive before its first full backup.
	'm': func(s *turns) { s.moveTo(s.restore(0)) },
	'E': func(s *turns) { s.moveTo(s.restore(0), s.store) },
	'C': func(s *turns) { s.moveTo(s.restore(0), s.change) },
	// Undo the last event or change.
	'u': func(s *turns) { s.moveTo(s.restore(1)) },
	'i': (*turns).undoWhileIdling,
	'L': (*turns).undoWithLateEvent,
	// Go back to the host before, or to the first one.
	'b': func(s *turns) { s.returnTo(s.previous) },
	'f': func(s *turns) { s.returnTo(s.hosts[0]) },
	'x': (*turns).unfence,
	'n': (*turns).returnBlindly,
	'o': (*turns).bootPrevious,
	// Move by a snapshot of the running host's disk. An event may arrive just before the snapshot, or after it.
	'd': func(s *turns) { s.moveDisk() },
	'k': func(s *turns) { s.store(s.running); s.moveDisk() },
	'l': func(s *turns) { s.moveDisk(s.store) },
	'D': (*turns).moveDiskAfterCrash,
	// Try an erasure in a clone. The running host may be down for a while before the clone stops.
	't': func(s *turns) { s.tryInClone(false) },
	'T': func(s *turns) { s.tryInClone(true) },
}

// histories returns some known histories, and random ones. ONCELOG_SEEDS sets the number of the latter.
func histories() []string {
	all := []string{
		"eub", "eubm", "eubwm", "eubb", "eubx", "eumf", "eucb", "eucbb", "eCb", "eubeu", // a restore is called off
		"uex", "uexw", "uexb", "mbexw", // a person decides
		"mbeb", "mbebm", "mbewb", "mbewmb", "mwbeb", "mbbeb", "mbbbm", "mcbbem", "mbmb", "mwb", // hosts take turns
		"ei", "eiew", "moem", "moeb", "mcoeb", "men", "menb", // the old log runs, but nobody has chosen it
		"d", "dem", "ddd", "dwm", "kem", "lem", "db", "deb", "dmf", "mdb", "mdf", "mcdf", "mdef", "eubdm", // snapshots
		"t", "T", "te", "dt", "mt", "D", "De", // clones, and what looks like one
		"euos", "cuos", "euoem", "eubem", "eubeb", "eubo", "euceo", "euwos", "eumfb", "eumfeb", "mom", // starts after an undo
		"eLs", "eLos", "eLeb", "eLbeb", "eLew", // late events
	}
	seeds, _ := strconv.Atoi(os.Getenv("ONCELOG_SEEDS"))
	const letters = "eeecwsmmECuuibbbbfxno"
	for seed := range cmp.Or(seeds, testenv.Cases(100)) {
		all = append(all, randomMoves(seed, letters))
		if seed%4 == 0 {
			all = append(all, randomMoves(seed, letters+"ddddkl"), randomMoves(seed, "eeecwsmuuLbbfooodDtT"))
		}
	}
	return all
}

func randomMoves(seed int, letters string) string {
	random, moves := rand.New(rand.NewPCG(uint64(seed), 0)), make([]byte, 7)
	for i := range moves {
		moves[i] = letters[random.IntN(len(letters))]
	}
	return string(moves)
}

// outcome is the state after a move. Each event is a small letter, and each other change is a capital one. The first
// event is a, and what the first move adds is b or B.
type outcome struct {
	// inUse is the running log, and restored is the result of a plain restore, or "?" if that asks for --log.
	inUse, restored string
	// kept is all that the ends of the folders have.
	kept string
	// isRefused is set if the move's host was fenced, or had no single history to restore.
	isRefused bool
	// isWrong is set if the restore returns a history that isn't in [turn.right].
	isWrong bool
}

func (o outcome) String() string {
	text := o.inUse + "/" + o.restored + "/" + o.kept
	if o.isRefused {
		text += "/refused"
	}
	if o.isWrong {
		text += "/wrong"
	}
	return text
}

// turn is an outcome, and what the simulation knows about its move.
type turn struct {
	outcome
	// right has what a restore may return. It's the log in use, unless two logs have run without a person's choice.
	right []string
	// running is the host in use, and returned is the old host that the move has tried to start, or nil.
	running, returned *host
	// isClone is set if the returning host has the id of the log that was in use. Only another log can fence it.
	isClone bool
	// before is the log that was in use before the move.
	before string
	past
}

// past is what has happened in a history so far.
type past struct {
	// undone has the facts that restores have left out.
	undone string
	// wasUnfenced is set once a host has started despite a fence.
	wasUnfenced bool
}

// host is a machine with a data directory.
type host struct {
	*fakeNode
	// facts has the letters of its log, and indexes has their entries.
	facts   string
	indexes []uint64
	// born is the letter of the move that has restored it.
	born byte
}

func (h *host) add(letter byte) {
	h.facts += string(letter)
	h.indexes = append(h.indexes, h.Applied())
}

// through returns the facts up to an entry.
func (h *host) through(index uint64) string {
	count, _ := slices.BinarySearch(h.indexes, index+1)
	return h.facts[:count]
}

type turns struct {
	t                 *testing.T
	place             *memoryPlace
	hosts             []*host
	running, previous *host
	// chosen has the hosts for [turn.right].
	chosen []*host
	letter byte
	turn   turn
}

const turnRound = 15 * time.Minute

// takeTurns returns a turn for each move.
func takeTurns(t *testing.T, moves string) (all []turn) {
	synctest.Test(t, func(t *testing.T) {
		s := &turns{t: t, place: newMemoryPlace(), letter: 'a'}
		first := s.newHost()
		s.running = first
		s.start(first)
		s.store(first)
		pass(2 * turnRound)
		for _, move := range moves {
			s.letter++
			s.turn = turn{before: s.running.facts, past: s.turn.past}
			turnMoves[move](s)
			pass(2 * turnRound) // less than a survey's interval
			all = append(all, s.observe())
		}
	})
	return all
}

func (s *turns) newHost() *host {
	h := &host{fakeNode: newFakeNode(s.t, s.place, turnRound), born: s.letter}
	h.isExact, h.Poll = true, turnRound/2
	s.hosts = append(s.hosts, h)
	return h
}

func (s *turns) hostOf(d *folder) *host {
	end := d.end()
	hasWritten := func(h *host) bool { // a snapshot has its original's log
		hasEnd := end.index == 0 || end.index <= h.Applied() && hashOf(h.allEntries()[end.index-1]) == end.hash
		return h.lineage.log() == d.log && hasEnd
	}
	return s.hosts[slices.IndexFunc(s.hosts, hasWritten)]
}

func (s *turns) observe() turn {
	now, all := s.turn, listed(s.t, s.place)
	now.inUse, now.restored = s.running.facts, "?"
	if d, err := all.toRestore(Moment{}); err == nil {
		now.restored = s.hostOf(d).through(d.end().index)
	} else {
		require.ErrorContains(s.t, err, "several histories")
	}
	var kept []byte
	for _, d := range all {
		kept = append(kept, s.hostOf(d).through(d.end().index)...)
	}
	slices.Sort(kept)
	now.kept = string(slices.Compact(kept))
	for _, h := range s.chosen {
		now.right = append(now.right, h.facts)
	}
	now.isWrong = now.restored != "?" && !slices.Contains(now.right, now.restored)
	now.running = new(*s.running) // as it is now
	if now.returned != nil {
		now.returned = new(*now.returned)
	}
	return now
}

func (s *turns) store(h *host) {
	h.append(1)
	h.add(s.letter)
	s.chosen = []*host{h}
}

func (s *turns) change(h *host) {
	h.erase()
	h.add(strings.ToUpper(string(s.letter))[0])
	s.chosen = []*host{h}
}

// wait lets the old folders expire.
func (s *turns) wait() {
	for range s.running.Keep/day + 1 {
		s.running.idle()
		pass(day)
	}
}

// stop takes an hour, so that the limit on full backups delays none.
func (s *turns) stop(h *host) {
	h.idle() // the checkpoint of a node that stops
	pass(turnRound)
	h.finish(s.t)
	pass(time.Hour)
}

func (s *turns) start(h *host) {
	if h != s.running || s.previous == nil {
		s.previous = s.running
	}
	s.running, s.chosen = h, []*host{h}
	h.open()
}

// restore returns a new host with the newest state except for its last facts, or nil if that needs --log.
func (s *turns) restore(leftOut int) *host {
	d, err := listed(s.t, s.place).toRestore(Moment{})
	if err != nil {
		s.turn.isRefused = true
		return nil
	}
	from, index := s.hostOf(d), d.end().index
	if facts := len(from.through(index)); leftOut > 0 && facts >= leftOut {
		index = max(from.indexes[facts-leftOut]-1, d.fulls[0].end.index)
	}
	h := s.newHost()
	h.lineage, h.parted, h.entries = from.lineage, from.parted, from.allEntries()[:index]
	h.term, h.zero, h.facts = from.term, from.zero, from.through(index)
	h.indexes = slices.Clone(from.indexes[:len(h.facts)])
	s.turn.undone += from.through(d.end().index)[len(h.facts):]
	h.refound(s.t, s.place, d.name())
	return h
}

func (s *turns) moveTo(h *host, early ...func(*host)) {
	if h == nil {
		return
	}
	s.stop(s.running)
	require.Zero(s.t, h.yieldsTo(s.t), "a log that was just restored starts")
	s.start(h)
	for _, add := range early {
		add(h)
	}
}

// snapshot returns a host with a copy of the running host's disk.
func (s *turns) snapshot() *host {
	old := s.running
	h := &host{fakeNode: old.clone(s.t), facts: old.facts, indexes: slices.Clone(old.indexes), born: old.born}
	h.Poll, h.overruled = old.Poll, old.overruled
	s.hosts = append(s.hosts, h)
	return h
}

// outdatedSnapshot returns a snapshot that lacks a routine entry, or nil if it would be fenced.
func (s *turns) outdatedSnapshot() *host {
	h := s.snapshot()
	s.running.idle()
	pass(time.Hour)
	if h.yieldsTo(s.t) != uuid.Nil {
		return nil
	}
	return h
}

func (s *turns) moveDiskAfterCrash() {
	if h := s.outdatedSnapshot(); h != nil {
		s.running.stop()
		s.start(h)
	}
}

func (s *turns) tryInClone(isOriginalDown bool) {
	clone, chosen := s.outdatedSnapshot(), s.chosen
	if clone == nil {
		return
	}
	clone.open()
	pass(2 * turnRound)
	s.change(clone)
	s.chosen = chosen
	if isOriginalDown {
		s.stop(s.running)
		defer s.running.start()
	}
	s.stop(clone)
}

// undoWithLateEvent stores an event between the restore and the restored host's first start.
func (s *turns) undoWithLateEvent() {
	h := s.restore(1)
	if h == nil {
		return
	}
	s.store(s.running)
	h.born++ // the event doesn't count as stored after the restore
	s.returnTo(h)
}

// moveDisk keeps the running host if its snapshot is fenced.
func (s *turns) moveDisk(late ...func(*host)) {
	old, h := s.running, s.snapshot()
	for _, add := range late {
		add(old)
	}
	s.returnTo(h)
	s.turn.returned = nil
}

// undoWhileIdling leaves the old cluster running for a while, with an election.
func (s *turns) undoWhileIdling() {
	old, h := s.running, s.restore(1)
	if h == nil {
		return
	}
	pass(time.Hour)
	s.start(h)
	pass(2 * turnRound)
	old.start()
	pass(2 * surveyInterval)
	s.stop(old)
}

// returnTo keeps the running host if the other one is fenced.
func (s *turns) returnTo(h *host) {
	s.stop(s.running)
	s.turn.returned = h
	s.turn.isClone = h != s.running && h.lineage.log() == s.running.lineage.log()
	if h.yieldsTo(s.t) == uuid.Nil {
		s.start(h)
		return
	}
	s.turn.isRefused = true
	s.running.start()
}

func (s *turns) unfence() {
	s.stop(s.running)
	h := s.previous
	if other := h.yieldsTo(s.t); other != uuid.Nil {
		h.overruled, s.turn.wasUnfenced = other, true
	}
	s.start(h)
}

// returnBlindly starts the host before, although it can't read the place at first.
func (s *turns) returnBlindly() {
	s.stop(s.running)
	chosen, mustYield := s.chosen, s.previous.yieldsTo(s.t) != uuid.Nil
	s.start(s.previous)
	if mustYield {
		s.chosen = append(s.chosen, chosen...)
	}
}

// bootPrevious briefly runs the host before next to the running one, by mistake.
func (s *turns) bootPrevious() {
	h := s.previous
	if h == s.running || h.yieldsTo(s.t) != uuid.Nil {
		return
	}
	h.open()
	pass(turnRound)
	h.stop()
	// Its log is only as good as the running one if it lacks nothing, and brings back no mistake.
	if missing(s.running.facts, h.facts) == "" && !strings.ContainsAny(missing(h.facts, s.running.facts), s.turn.undone) {
		s.chosen = append(s.chosen, h)
	}
}

// missing returns the facts that aren't among others.
func missing(facts, others string) string {
	return string(slices.DeleteFunc([]rune(facts), func(r rune) bool { return strings.ContainsRune(others, r) }))
}

//go:build long

package nemesis

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/raftlog"
)

// saysDamaged is the advice that a node must give if it stops because of a damaged file.
const saysDamaged = "empty directory"

// harm damages one file of a stopped node, and describes what it did. dir is the node's data directory, and
// earlier is a copy of it from a moment ago.
type harm func(random *rand.Rand, dir, earlier string) (string, error)

// edit returns the new content of a file, or nil to delete the file.
type edit func(random *rand.Rand, content []byte) []byte

func truncate(random *rand.Rand, content []byte) []byte { return content[:random.IntN(len(content))] }
func remove(*rand.Rand, []byte) []byte                  { return nil }

func (change edit) apply(random *rand.Rand, path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if content = change(random, content); content == nil {
		return os.Remove(path)
	}
	return os.WriteFile(path, content, 0o600)
}

// onAnyFile returns a harm that edits a random file.
func onAnyFile(name string, change edit) harm {
	return func(random *rand.Rand, dir, _ string) (string, error) {
		file, err := anyFile(random, dir)
		if err != nil {
			return "", err
		}
		return name + " " + file, change.apply(random, filepath.Join(dir, file))
	}
}

// noJournal describes a harm that found no journal, as after a start or a purge.
const noJournal = "nothing, because there is no journal"

// The sizes in a journal.
const sectorBytes, pageBytes, journalBytes = 512, 4096, 4 << 20

func hasJournal(dir string) bool {
	info, err := os.Stat(filepath.Join(dir, raftlog.JournalFile))
	return err == nil && info.Size() == journalBytes
}

// onJournal returns a harm that edits the journal.
func onJournal(name string, change edit) harm {
	return func(random *rand.Rand, dir, _ string) (string, error) {
		if !hasJournal(dir) {
			return noJournal, nil
		}
		return name + " " + raftlog.JournalFile, change.apply(random, filepath.Join(dir, raftlog.JournalFile))
	}
}

// newestPage returns the page of a journal that was written last, or some pages before that.
func newestPage(content []byte, older int) []byte {
	const numberAt = 16
	pages := slices.SortedFunc(slices.Chunk(content, pageBytes), func(a, b []byte) int {
		return cmp.Compare(binary.BigEndian.Uint64(b[numberAt:]), binary.BigEndian.Uint64(a[numberAt:]))
	})
	return pages[older]
}

var (
	flipAnyBit = onAnyFile("flip a bit in", func(random *rand.Rand, content []byte) []byte {
		content[random.IntN(len(content))] ^= 1 << random.IntN(8)
		return content
	})
	truncateAnyFile = onAnyFile("truncate", truncate)
	deleteAnyFile   = onAnyFile("delete", remove)

	// journalHarms leave a journal that has lost entries, or can't prove that it hasn't.
	journalHarms = []harm{
		onJournal("flip bits in a record of", func(random *rand.Rand, content []byte) []byte {
			page := newestPage(content, random.IntN(20))
			page[random.IntN(sectorBytes)] ^= someBits(random)
			return content
		}),
		onJournal("lose a sector of a record of", func(random *rand.Rand, content []byte) []byte {
			clear(newestPage(content, random.IntN(20))[:sectorBytes])
			return content
		}),
		onJournal("truncate", truncate), onJournal("delete", remove), putBackJournal,
	}
	// logHarms leave a valid Raft log that lacks its newest entries. continueWithout needs flipNewestMeta first.
	logHarms = []harm{flipNewestMeta, putBackLog, journalHarms[0]}
	allHarms = append([]harm{flipAnyBit, flipAnyBit, truncateAnyFile, deleteAnyFile, putBackAnyFile}, logHarms...)
)

var digits = regexp.MustCompile(`\d+`)

// anyFile returns the path, within dir, of a random file that isn't empty. Each kind of file is equally
// likely, however many tables there are.
func anyFile(random *rand.Rand, dir string) (string, error) {
	var kinds []string
	files := make(map[string][]string)
	err := rig.WalkFiles(dir, func(path string, d fs.DirEntry) error {
		info, err := d.Info()
		if err != nil || info.Size() == 0 {
			return err
		}
		file := strings.TrimPrefix(path, dir+string(filepath.Separator))
		kind := digits.ReplaceAllString(file, "")
		if files[kind] = append(files[kind], file); !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	ofKind := files[kinds[random.IntN(len(kinds))]]
	return ofKind[random.IntN(len(ofKind))], nil
}

// flipNewestMeta flips bits in the newer of the two meta pages that begin a bbolt file. Unless it's only one,
// bbolt then goes back one transaction.
func flipNewestMeta(random *rand.Rand, dir, _ string) (string, error) {
	// These are offsets in a meta page. The checksum covers the bytes from begin on, and is the last field.
	const begin, pageSize, txid, end = 16, 24, 64, 80
	path := filepath.Join(dir, raftlog.File)
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	newest, second := content, content[binary.NativeEndian.Uint32(content[pageSize:]):]
	if binary.NativeEndian.Uint64(second[txid:]) > binary.NativeEndian.Uint64(newest[txid:]) {
		newest = second
	}
	newest[begin+random.IntN(end-begin)] ^= someBits(random)
	return "flip bits in the newest meta page of " + raftlog.File, os.WriteFile(path, content, 0o600)
}

// someBits returns a mask. One in four has a single bit, which a node can correct.
func someBits(random *rand.Rand) byte { return []byte{1, 3, 5, 7}[random.IntN(4)] << random.IntN(6) }

// putBackLog includes the journal, so that the log has everything that it had then.
func putBackLog(random *rand.Rand, dir, earlier string) (string, error) {
	if _, err := putBackJournal(random, dir, earlier); err != nil {
		return "", err
	}
	return putBack(raftlog.File, dir, earlier)
}

func putBackJournal(_ *rand.Rand, dir, earlier string) (string, error) {
	if !hasJournal(earlier) {
		return noJournal, nil
	}
	return putBack(raftlog.JournalFile, dir, earlier)
}

func putBackAnyFile(random *rand.Rand, dir, earlier string) (string, error) {
	file, err := anyFile(random, earlier)
	if err != nil {
		return "", err
	}
	return putBack(file, dir, earlier)
}

// putBack replaces a file with its older copy.
func putBack(file, dir, earlier string) (string, error) {
	path := filepath.Join(dir, file)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	return "put back an older " + file, os.Rename(filepath.Join(earlier, file), path)
}

// damaging returns a fault that damages one file of a random node. With behind, another node has missed the
// last events, and the two start before the nodes that have them.
func damaging(name string, harms []harm, behind bool) fault {
	return fault{name, func(ctx context.Context, m *nemesis, random *rand.Rand) error {
		if err := needsTime(ctx); err != nil {
			return err
		}
		ctx = context.WithoutCancel(ctx)
		n := m.any(random)
		old, err := rig.NodeID(n)
		if err != nil {
			return err
		}
		m.setDoomed(n, true)
		defer m.setDoomed(n, false)
		m.traffic.damaged.Store(true)
		defer m.traffic.damaged.Store(false)
		intact, err := m.damage(ctx, random, n, harms[random.IntN(len(harms))], behind)
		if err != nil || intact {
			return err
		}
		m.took("damaged node replaced")
		return m.replace(ctx, random, n, old)
	}}
}

// damage harms a node, and starts it again. It reports whether the node has recovered. No link fails in the
// meantime, because the node needs the others to find out what it has lost.
func (m *nemesis) damage(ctx context.Context, random *rand.Rand, n *cluster.Node, hit harm, behind bool) (intact bool, err error) {
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	earlier := n.Dir() + ".earlier"
	defer func() { err = errors.Join(err, os.RemoveAll(earlier)) }()
	if err := errors.Join(m.setAside(n, earlier), m.cluster.WaitReady(ctx)); err != nil {
		return false, err
	}
	first, down := []*cluster.Node{n}, []*cluster.Node{n}
	if behind {
		lagging := m.anyBut(random, n)
		m.note("%s falls behind", lagging)
		if err := lagging.Kill(); err != nil {
			return false, err
		}
		first, down = append(first, lagging), m.started()
	}
	sleep.For(ctx, rig.Between(random, 0, time.Second))
	if err := m.requireWrites(ctx, resumeTime, m.cluster.Alive()); err != nil {
		return false, err
	}
	if err := poll.Each(down, (*cluster.Node).Kill); err != nil {
		return false, err
	}
	advised, err := rig.CountLogged(n, saysDamaged)
	if err != nil {
		return false, err
	}
	what, err := hit(random, n.Dir(), earlier)
	m.note("damage %s: %s", n, what)
	if err = errors.Join(err, poll.Each(first, (*cluster.Node).Start)); err != nil {
		return false, err
	}
	if behind {
		sleep.For(ctx, rig.Between(random, 3*time.Second, 5*time.Second)) // long enough for an election
		if err := poll.Each(m.startedBut(first...), (*cluster.Node).Start); err != nil {
			return false, err
		}
	}
	return m.awaitVerdict(ctx, n, advised)
}

// awaitVerdict waits until a damaged node has either caught up, or has stopped and given advice more often
// than before. It reports whether the node's files are intact now.
func (m *nemesis) awaitVerdict(ctx context.Context, n *cluster.Node, advised int) (intact bool, err error) {
	err = m.cluster.Await(ctx, n.Name()+" to catch up or to stop", func(ctx context.Context) error {
		for _, other := range m.startedBut(n) {
			if err := other.Err(); err != nil {
				return poll.Permanent(fmt.Errorf("%w: the intact %s has ended: %w", cluster.ErrBroken, other, err))
			}
		}
		if !rig.Running(n) {
			return nil
		}
		return m.hasRecovered(ctx, n)
	})
	if err = errors.Join(err, n.Kill()); err != nil {
		return false, err
	}
	if n.Err() != nil && endsSoon(ctx, n) {
		m.note("the damaged %s has stopped: %v", n, n.Err())
		if said, err := rig.CountLogged(n, saysDamaged); said == advised {
			return false, errors.Join(err, fmt.Errorf("%w: %s has stopped and did not say %q", cluster.ErrBroken, n, saysDamaged))
		}
		return false, nil
	}
	// Damage that the node hasn't met yet would stop it during some later fault.
	if _, err := node.Verify(ctx, n.Dir(), nil); err != nil {
		m.note("the damaged %s runs, but fails verification: %v", n, err)
		return false, nil
	}
	m.note("the damaged %s has recovered", n)
	return true, n.Start()
}

// recoverAfterDamage loses one node, and damages the Raft log of another. All survivors must continue
// with a peers.json. Then it replaces the lost node.
func recoverAfterDamage(ctx context.Context, m *nemesis, random *rand.Rand) error {
	if err := needsTime(ctx); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	lost, damaged := m.pair(random)
	old, err := rig.NodeID(lost)
	if err != nil {
		return err
	}
	if err := m.continueWithout(ctx, random, lost, damaged); err != nil {
		return err
	}
	return m.replace(ctx, random, lost, old)
}

// continueWithout is the part of recoverAfterDamage during which no link fails.
func (m *nemesis) continueWithout(ctx context.Context, random *rand.Rand, lost, damaged *cluster.Node) (err error) {
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	survivors, earlier := m.startedBut(lost), damaged.Dir()+".earlier"
	defer func() { err = errors.Join(err, os.RemoveAll(earlier)) }()
	// With spread, even the older log knows the current members, as peers.json requires.
	if err := errors.Join(m.spread(ctx), m.setAside(damaged, earlier), m.cluster.WaitReady(ctx), lost.Kill()); err != nil {
		return err
	}
	// After a write without the lost node, an intact survivor has everything that was acknowledged.
	if err := m.requireWrites(ctx, resumeTime, survivors); err != nil {
		return err
	}
	which := random.IntN(len(logHarms))
	// A transaction that a kill interrupts may have overwritten the pages of the older meta page. If the newer one is
	// damaged too, no valid log is left, and the node rightly refuses to start.
	if isMeta := which == 0; isMeta {
		err = errors.Join(poll.Each(m.startedBut(lost, damaged), (*cluster.Node).Kill), awaitIdleLog(ctx, damaged))
	}
	if err := errors.Join(err, poll.Each(survivors, (*cluster.Node).Kill)); err != nil {
		return err
	}
	what, err := logHarms[which](random, damaged.Dir(), earlier)
	m.note("lose %s, damage %s: %s", lost, damaged, what)
	if err == nil && random.IntN(2) == 0 { // the operator first tries a restart
		err = poll.Each(survivors, (*cluster.Node).Start)
		sleep.For(ctx, rig.Between(random, time.Second, 3*time.Second))
		err = errors.Join(err, poll.Each(survivors, (*cluster.Node).Kill))
	}
	m.note("recover with %v", survivors)
	if err = errors.Join(err, writePeers(survivors...), poll.Each(survivors, (*cluster.Node).Start)); err != nil {
		return err
	}
	err = m.cluster.Await(ctx, "the survivors to continue", func(ctx context.Context) error {
		return poll.Each(survivors, func(n *cluster.Node) error { return m.hasRecovered(ctx, n) })
	})
	if err != nil {
		return err
	}
	return m.comeBack(ctx, saysGivenUp, lost)
}

// awaitIdleLog waits until a node hasn't written to its raft.db for a second.
func awaitIdleLog(ctx context.Context, n *cluster.Node) error {
	var last time.Time
	for ; ; sleep.For(ctx, time.Second) {
		info, err := os.Stat(filepath.Join(n.Dir(), raftlog.File))
		if err != nil || info.ModTime().Equal(last) {
			return err
		}
		last = info.ModTime()
	}
}

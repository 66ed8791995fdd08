package archive

import (
	"bytes"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm"
)

// This file models the rules of version 0.6.0, which only reads names, and knows no .follows notes. Package cluster
// runs the real program.

func isReplacedForEarlier(d *folder) bool { return slices.ContainsFunc(d.mentions, d.isCoveredBy) }

func currentForEarlier(all catalog) catalog {
	return all.where(func(d *folder) bool { return d.hasBegun() && !isReplacedForEarlier(d) })
}

func putFile(t *testing.T, p *memoryPlace, d *folder, f *file, data []byte) {
	require.NoError(t, p.Put(t.Context(), d.pathOf(f), bytes.NewReader(data), int64(len(data))))
}

// putSegment stores the entries after an index.
func putSegment(t *testing.T, p *memoryPlace, d *folder, entries []*raft.Log, after uint64) {
	var w segmentWriter
	w.begin()
	for _, e := range entries[after:] {
		w.add(e)
	}
	last := entries[len(entries)-1]
	end := point{index: last.Index, hash: hashOf(last), position: (&fakeNode{entries: entries}).position(), time: raftfsm.StampOf(last)}
	data := w.finish(header{First: after + 1, Last: end.index, HashBefore: hashOf(entries[after-1]), LastHash: end.hash})
	putFile(t, p, d, &file{kind: kindSegment, first: after + 1, end: end}, data)
}

// leadEarlier is one term of such a leader, which continues the node's folder.
func (w *world) leadEarlier() {
	n := w.node
	n.stop()
	known := n.copier.Report().Progress
	all := w.catalog().named("")
	own := all.where(func(d *folder) bool { return d.name() == known.Folder })[0]
	n.elect()
	n.append(2)
	putSegment(w.t, w.place, own, n.allEntries(), known.Copied)

	h := horizon{tick: n.Tick() - n.Keep, stored: own.lastCopied().stored.Add(-n.Keep)}
	fulls := len(all.fullTimes())
	isOurs := func(note *file) bool { return note.kind == kindReplacement && note.in.log == own.log }
	for _, d := range all.where(func(d *folder) bool { return d.log != own.log }) {
		seen, wasSeen := known.Seen[d.name()]
		if !slices.ContainsFunc(d.mentions, isOurs) && (isReplacedForEarlier(d) || wasSeen && d.end().position <= seen) {
			putFile(w.t, w.place, own, &file{kind: kindReplacement, replaced: d.name(), end: d.end(), tick: n.Tick()}, nil)
		}
		isLongAgo := func(note *file) bool {
			return n.lineage.logs()[note.in.log] && d.isCoveredBy(note) && h.hasPassed(note)
		}
		if fulls-len(d.fulls) < keptFulls || !slices.ContainsFunc(d.mentions, isLongAgo) {
			continue
		}
		fulls -= len(d.fulls)
		for _, f := range slices.Concat(d.fulls, d.segments, d.notes) {
			if f.kind == kindFull || f.kind == kindSegment || f.kind == kindReplacement {
				require.NoError(w.t, w.place.Delete(w.t.Context(), d.pathOf(f)))
			}
		}
	}
	// It drops the fields that it doesn't know.
	known.Origin, known.Elsewhere, known.Verified, known.Damaged, known.Loss = Origin{Seen: known.Seen}, nil, Verified{}, nil, Loss{}
	known.Written = n.Applied()
	require.NoError(w.t, known.saveIn(n.Dir))
	n.start()
}

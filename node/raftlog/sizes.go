package raftlog

import (
	"encoding/binary"
	"errors"

	"github.com/hashicorp/raft"
)

// span is the size of the data of some entries, from the end of the previous span through an index.
type span struct {
	through uint64
	bytes   int
}

// spans has the sizes of a log's entries, in order.
type spans []span

// addChunk counts a key and the length of its value in the log's file.
func (s *spans) addChunk(key []byte, length int) {
	// A value has about fieldBytes next to its data.
	const fieldBytes, spanBytes = 84, 8 << 10
	if len(key) != 8 { // a bucket, the term or the vote
		return
	}
	index := binary.BigEndian.Uint64(key) >> chunkBits
	if n := len(*s); n == 0 || (*s)[n-1].bytes >= spanBytes && (*s)[n-1].through != index {
		*s = append(*s, span{})
	}
	last := &(*s)[len(*s)-1]
	last.through = index
	last.bytes += max(length-fieldBytes, 0)
}

// spansOf returns the sizes of the entries from first to last, which are all that the log has.
func spansOf(log raft.LogStore, first, last uint64) (spans, error) {
	// The check of a file's pages has seen every entry. A sample can be far off, because one entry may be
	// 10,000 times as large as the next.
	if l, ok := log.(*Log); ok && len(l.atOpen) > 0 && l.atOpen[len(l.atOpen)-1].through == last {
		measured := l.atOpen
		l.atOpen = nil
		return measured, nil
	}
	const samples = 64
	var sampled spans
	step := (last-first)/samples + 1
	for at := first; at <= last; at += step {
		var entry raft.Log
		if err := log.GetLog(at, &entry); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return nil, err
		}
		through := min(at+step-1, last)
		sampled = append(sampled, span{through, len(entry.Data) * int(through-at+1)})
	}
	return sampled, nil
}

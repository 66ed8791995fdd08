package store

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Meta returns an entry of the state machine's metadata after the last commit, or nil if the entry
// doesn't exist. An error may be an [oncelog.ErrCorrupt] or [oncelog.ErrClosed].
func (s *Store) Meta(name string) ([]byte, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.giveBack()
	return readMeta(gen.db, name)
}

// Metadata returns all entries of the state machine's metadata by name. It returns the same errors
// as Meta.
func (s *Store) Metadata() (map[string][]byte, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.giveBack()
	return readMetadata(gen.db)
}

func readMetadata(db pebble.Reader) (map[string][]byte, error) {
	return view.Iterate(db, layout.KeysOf(kindMeta), func(it *pebble.Iterator) (map[string][]byte, error) {
		entries := make(map[string][]byte)
		for _, prefix := range [][]byte{{kindMeta, metaHidden}, {kindMeta, metaSkipped}, namedKey("")} {
			for ok := it.SeekGE(prefix); ok && bytes.HasPrefix(it.Key(), prefix); ok = it.Next() {
				value, err := it.ValueAndErr()
				if err != nil {
					return nil, err
				}
				entries[string(it.Key()[2:])] = append([]byte{}, value...)
			}
			if err := it.Error(); err != nil { // the next seek would clear it
				return nil, err
			}
		}
		return entries, nil
	})
}

func readMeta(db pebble.Reader, name string) ([]byte, error) {
	value, err := view.GetIfAny(db, metaKey(name))
	if err != nil {
		return nil, fmt.Errorf("metadata %q: %w", name, err)
	}
	return value, nil
}

// Uncompared is the prefix for the names of metadata that nodes don't compare. Nodes of earlier
// versions don't keep these entries, so nodes differ in them after a rolling upgrade.
const Uncompared = "~"

// Hidden is the prefix for the names of uncompared metadata that version 0.1.0 doesn't even see.
// Its "oncelog verify" reports every name that it doesn't know as corruption.
const Hidden = Uncompared + "~"

// Skipped is like Hidden, for version 0.2.0, which reads all hidden names.
const Skipped = Hidden + "~"

// These bytes follow kindMeta in the keys of hidden and skipped metadata. All versions skip keys
// with a byte that they don't know.
const (
	metaHidden  = 'h'
	metaSkipped = 'k'
)

// metaKey returns the key of an entry of the state machine's metadata.
func metaKey(name string) []byte {
	switch {
	// Skipped begins with Hidden, so it has to be tested first.
	case strings.HasPrefix(name, Skipped):
		return append([]byte{kindMeta, metaSkipped}, name...)
	case strings.HasPrefix(name, Hidden):
		return append([]byte{kindMeta, metaHidden}, name...)
	}
	return namedKey(name)
}

// hashMeta returns the hash of a metadata entry. It returns 0 if the entry doesn't exist or nodes
// don't compare it.
func hashMeta(name string, value []byte) uint64 {
	if value == nil || strings.HasPrefix(name, Uncompared) {
		return 0
	}
	h := xxhash.NewWithSeed(xxhash.Sum64String(name))
	_, _ = h.Write(value)
	return h.Sum64()
}

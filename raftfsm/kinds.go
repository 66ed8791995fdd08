package raftfsm

import (
	"bytes"
	"maps"
	"slices"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/raftfsm/store"
)

// Kinds maps each member to the latest kind of command that it knows. The log records this, as etcd
// records its cluster version, so that a leader also knows it of members that are down.
//
// Earlier versions don't keep the record, so it isn't part of the digest.
type Kinds map[uuid.UUID]Kind

// metaKinds is the name of the record in the store's metadata: a list of memberKind.
const metaKinds = store.Hidden + "kinds"

// memberKind is one entry of the record. It has the size of a trim's argument, see [EncodeKinds].
type memberKind struct {
	Member uuid.UUID
	Latest Kind
	_      [trimBytes - 17]byte
}

func (k Kinds) sorted() (all []memberKind) {
	for member, latest := range k {
		all = append(all, memberKind{Member: member, Latest: latest})
	}
	slices.SortFunc(all, func(a, b memberKind) int { return bytes.Compare(a.Member[:], b.Member[:]) })
	return all
}

func decodeKinds(data []byte) (Kinds, error) {
	all, err := decodeList[memberKind](data)
	k := make(Kinds)
	for _, m := range all {
		k[m.Member] = m.Latest
	}
	return k, err
}

// EncodeKinds returns the command that replaces the record with k, which must not be empty.
//
// The record is needed most while the nodes run different versions, so it can't have a kind of its
// own. It's a batch of trims from the node uuid.Nil instead. That node is never a member, so earlier
// versions reject the batch and change nothing.
func EncodeKinds(k Kinds) []byte {
	b := Batch{Number: 1, OldestOpen: 1}
	for _, m := range k.sorted() {
		b.Operations = append(b.Operations, Operation{
			Code: TrimTopic, Subject: kindsSubject, Argument: encodeList([]memberKind{m}),
		})
	}
	return EncodeOperations(b)
}

// isKinds reports whether a batch is from [EncodeKinds].
func isKinds(b *Batch) bool {
	isOther := func(o Operation) bool { return o.Code != TrimTopic || o.Subject != kindsSubject }
	return b.Session.Node == uuid.Nil && len(b.Operations) > 0 && !slices.ContainsFunc(b.Operations, isOther)
}

// setKinds applies a batch from [EncodeKinds].
func (m *machine) setKinds(b *Batch) {
	var data []byte
	for _, o := range b.Operations {
		data = append(data, o.Argument...)
	}
	m.kinds, _ = decodeKinds(data) // check has accepted the size of each argument
	m.change(metaKinds, data)
}

// Kinds returns a copy of the record, which is never nil. The record can lack new members, and
// still contain nodes that have left.
func (f *FSM) Kinds() Kinds {
	k := make(Kinds)
	maps.Copy(k, f.shown.Load().kinds)
	return k
}

package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/google/uuid"
)

// These are the sizes of a handshake's two messages, in bytes.
const (
	HandshakeSize = 60
	AnswerSize    = 8
)

const handshakeVersion = 1

var handshakeMagic = [4]byte{'O', 'N', 'C', 'E'}

// Kind is the protocol that a connection uses after its handshake.
type Kind uint8

// The kinds of connection. 2 is reserved.
const (
	// KindRaft carries the protocol of Raft's network transport.
	KindRaft Kind = 1
	// KindCalls carries the frames of package rpc.
	KindCalls Kind = 3
	// KindCopy carries a copy of the store.
	KindCopy Kind = 4
)

// Handshake is the first message on a connection to a Raft port. It lets the receiving node reject
// a connection that comes from another cluster or is meant for another node, before Raft reads a
// single byte. The dialing node sends it.
type Handshake struct {
	Kind Kind
	// Group is the Raft group. There is only group 0.
	Group uint16
	// Cluster is uuid.Nil if the dialer doesn't belong to a cluster yet.
	Cluster uuid.UUID
	// Target is the node that the connection is meant for. A stranger can call any node by using
	// uuid.Nil.
	Target uuid.UUID
	// Dialer is the node that dials.
	Dialer uuid.UUID
}

// Encode returns the encoded handshake, in big-endian order:
//
//	 0  4    "ONCE"
//	 4  u8   version, 1
//	 5  u8   kind
//	 6  u16  group
//	 8  16   cluster
//	24  16   target
//	40  16   dialer
//	56  u32  CRC-32C of bytes 0 to 55
func (h Handshake) Encode() [HandshakeSize]byte {
	var b [HandshakeSize]byte
	copy(b[:], handshakeMagic[:])
	b[4], b[5] = handshakeVersion, byte(h.Kind)
	binary.BigEndian.PutUint16(b[6:], h.Group)
	copy(b[8:], h.Cluster[:])
	copy(b[24:], h.Target[:])
	copy(b[40:], h.Dialer[:])
	binary.BigEndian.PutUint32(b[56:], crc32.Checksum(b[:56], castagnoli))
	return b
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errBadHandshake = errors.New("bad handshake")

// DecodeHandshake decodes a handshake. It returns an error if b isn't the result of
// [Handshake.Encode] in the same version.
func DecodeHandshake(b [HandshakeSize]byte) (Handshake, error) {
	switch {
	case [4]byte(b[:4]) != handshakeMagic:
		return Handshake{}, fmt.Errorf("%w: it begins with %q", errBadHandshake, b[:4])
	case b[4] != handshakeVersion:
		return Handshake{}, fmt.Errorf("%w: version %d; this program knows version %d",
			errBadHandshake, b[4], handshakeVersion)
	case binary.BigEndian.Uint32(b[56:]) != crc32.Checksum(b[:56], castagnoli):
		return Handshake{}, fmt.Errorf("%w: wrong checksum", errBadHandshake)
	}
	return Handshake{
		Kind:    Kind(b[5]),
		Group:   binary.BigEndian.Uint16(b[6:]),
		Cluster: uuid.UUID(b[8:24]),
		Target:  uuid.UUID(b[24:40]),
		Dialer:  uuid.UUID(b[40:56]),
	}, nil
}

// Answer is the response to a handshake: [Accepted], or the reason for a rejection.
type Answer uint8

// Accepted keeps the connection open. After any other answer, the node closes the connection.
const Accepted Answer = 0

// These are the reasons for a rejection.
const (
	badHandshake Answer = iota + 1
	wrongCluster
	wrongTarget
	unknownKind
	unknownGroup
	needsSecret
)

// Encode returns the encoded answer: "ONCE", the version, the answer and two zero bytes.
func (a Answer) Encode() [AnswerSize]byte {
	var b [AnswerSize]byte
	copy(b[:], handshakeMagic[:])
	b[4], b[5] = handshakeVersion, byte(a)
	return b
}

func decodeAnswer(b [AnswerSize]byte) (Answer, error) {
	// The version isn't checked, so that a rejection by a node of another version can still be read.
	if [4]byte(b[:4]) != handshakeMagic {
		return 0, fmt.Errorf("%w: the answer begins with %q", errBadHandshake, b[:4])
	}
	return Answer(b[5]), nil
}

// ErrRefused means that a node responded to the handshake but rejected the connection.
var ErrRefused = errors.New("the Raft port rejected the connection")

// err returns nil for Accepted, and otherwise an ErrRefused that names the reason.
func (a Answer) err() error {
	switch a {
	case Accepted:
		return nil
	case badHandshake:
		return fmt.Errorf("%w: it doesn't know version %d of the Raft port's protocol; "+
			"both nodes need the same version of oncelog", ErrRefused, handshakeVersion)
	case wrongCluster:
		return fmt.Errorf("%w: that node belongs to another cluster", ErrRefused)
	case wrongTarget:
		return fmt.Errorf("%w: another node answers at that address", ErrRefused)
	case unknownKind, unknownGroup:
		return fmt.Errorf("%w: it does not carry such a stream", ErrRefused)
	case needsSecret:
		return fmt.Errorf("%w: it takes only nodes that have its cluster's secret", ErrRefused)
	default:
		return fmt.Errorf("%w: with answer %d", ErrRefused, a)
	}
}

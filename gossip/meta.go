package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/memberlist"
)

// Meta is the metadata that a node sends to the others. Its encoding must fit in 512 bytes, which
// leaves about 300 for names and addresses.
type Meta struct {
	// ID is the node's UUID, which is also its name in memberlist.
	ID string
	// Name is the node's name for people to read.
	Name string
	// ClusterID is "" until the node belongs to a cluster.
	ClusterID string
	// HTTPAddr and RaftAddr are host:port, or "".
	HTTPAddr string
	RaftAddr string
	// Version is the version of the node's software.
	Version string
	// Expect is how many nodes the node waits for before it bootstraps a cluster with them. If it
	// is 0, the node never bootstraps one.
	Expect int
	// ClusterName is the name that people gave the cluster, or "" if it has none.
	ClusterName string
}

var (
	// ErrMeta means that metadata is invalid. The text names the field.
	ErrMeta = errors.New("gossip: bad metadata")

	errMetaForm = fmt.Errorf("%w: not in a form that this version reads", ErrMeta)
)

// The wire form of metadata, all integers big-endian:
//
//	offset  size  field
//	0       1     codec version, metaVersion
//	1       1     flags: bit 0 is set when the node is about to leave, bit 1 if there is a ClusterName
//	2       2     Expect
//	4       …     ID, Name, ClusterID, HTTPAddr, RaftAddr, Version:
//	              each one byte of length and as many bytes of UTF-8
//	              then ClusterName in the same way, if bit 1 is set
//
// No bytes follow. Each value has exactly one encoding.
const (
	metaVersion    = 1
	metaHeaderSize = 4
	flagLeaving    = 1 << 0
	flagNamed      = 1 << 1
	maxFieldBytes  = math.MaxUint8
)

// field is one of the metadata's strings, with its name for errors.
type field struct {
	name  string
	value *string
}

// fields returns m's strings in the order of the encoding, with the ClusterName or without.
func (m *Meta) fields(named bool) []field {
	fields := []field{
		{"ID", &m.ID},
		{"Name", &m.Name},
		{"ClusterID", &m.ClusterID},
		{"HTTPAddr", &m.HTTPAddr},
		{"RaftAddr", &m.RaftAddr},
		{"Version", &m.Version},
	}
	if named {
		fields = append(fields, field{"ClusterName", &m.ClusterName})
	}
	return fields
}

// validate returns an [ErrMeta] for the first invalid field, or for the longest one if the encoding
// would be too long.
func (m *Meta) validate() error {
	if m.ID == "" {
		return fmt.Errorf("%w: ID is empty", ErrMeta)
	}
	if m.Expect < 0 || m.Expect > math.MaxUint16 {
		return fmt.Errorf("%w: Expect is %d; 0 to %d are allowed", ErrMeta, m.Expect, math.MaxUint16)
	}
	size, longest := metaHeaderSize, field{value: new(string)}
	for _, f := range m.fields(m.ClusterName != "") {
		if len(*f.value) > maxFieldBytes {
			return fmt.Errorf("%w: %s is %d bytes long; at most %d are allowed",
				ErrMeta, f.name, len(*f.value), maxFieldBytes)
		}
		if !utf8.ValidString(*f.value) || strings.ContainsFunc(*f.value, unicode.IsControl) {
			return fmt.Errorf("%w: %s is not plain UTF-8 text: %q", ErrMeta, f.name, *f.value)
		}
		size += 1 + len(*f.value)
		if len(*f.value) > len(*longest.value) {
			longest = f
		}
	}
	for _, f := range []field{{"HTTPAddr", &m.HTTPAddr}, {"RaftAddr", &m.RaftAddr}} {
		if _, _, err := net.SplitHostPort(*f.value); *f.value != "" && err != nil {
			return fmt.Errorf("%w: %s is not host:port: %q", ErrMeta, f.name, *f.value)
		}
	}
	if size > memberlist.MetaMaxSize {
		return fmt.Errorf("%w: %s is too long: with its %d bytes the whole is %d, and gossip carries %d",
			ErrMeta, longest.name, len(*longest.value), size, memberlist.MetaMaxSize)
	}
	return nil
}

// encode returns the encoding of m, which must be valid.
func (m *Meta) encode(leaving bool) []byte {
	b := make([]byte, metaHeaderSize, memberlist.MetaMaxSize)
	b[0] = metaVersion
	if leaving {
		b[1] = flagLeaving
	}
	named := m.ClusterName != ""
	if named {
		b[1] |= flagNamed
	}
	binary.BigEndian.PutUint16(b[2:], uint16(m.Expect))
	for _, f := range m.fields(named) {
		b = append(b, byte(len(*f.value)))
		b = append(b, *f.value...)
	}
	return b
}

// decodeMeta decodes metadata. The error is an [ErrMeta].
func decodeMeta(b []byte) (m Meta, leaving bool, err error) {
	if len(b) < metaHeaderSize || b[0] != metaVersion || b[1]&^(flagLeaving|flagNamed) != 0 {
		return Meta{}, false, errMetaForm
	}
	leaving = b[1]&flagLeaving != 0
	named := b[1]&flagNamed != 0
	m.Expect = int(binary.BigEndian.Uint16(b[2:]))
	b = b[metaHeaderSize:]
	for _, f := range m.fields(named) {
		if len(b) == 0 || len(b)-1 < int(b[0]) {
			return Meta{}, false, errMetaForm
		}
		end := 1 + int(b[0])
		*f.value, b = string(b[1:end]), b[end:]
	}
	if len(b) != 0 || named && m.ClusterName == "" {
		return Meta{}, false, errMetaForm
	}
	if err := m.validate(); err != nil {
		return Meta{}, false, err
	}
	return m, leaving, nil
}

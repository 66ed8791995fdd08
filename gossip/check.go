package gossip

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// This file drops damaged messages that would make memberlist panic. memberlist's wire format is:
//
//	plain message     type (1 byte), MessagePack
//	encrypted packet  version (1 byte), nonce, ciphertext
//	encrypted stream  encryptMsg (1 byte), length (4 bytes), version (1 byte), nonce, ciphertext
//
// A stream carries one message in each direction.

// The types of the messages that nodes send on streams, with memberlist's names.
const (
	pingMsg     = 0
	ackRespMsg  = 2
	pushPullMsg = 6
	encryptMsg  = 10
	errMsg      = 13
)

const (
	// paddedVersion is a version of the encryption that no node sends. The version isn't authenticated, so one
	// flipped bit makes memberlist remove a padding that isn't there.
	paddedVersion = 0
	// versionsPerNode is the length of a node's list of protocol versions.
	versionsPerNode = 6
	// maxStreamBytes limits what the check reads. memberlist has the same limit for an encrypted stream.
	maxStreamBytes = 20 << 20
)

var (
	errDamaged = errors.New("dropped a damaged message")
	errPadded  = fmt.Errorf("%w: its encryption has version %d", errDamaged, paddedVersion)
)

// checkPacket returns an error if memberlist must not read a packet.
func checkPacket(packet []byte) error {
	if len(packet) < 2 || packet[0] != paddedVersion {
		return nil
	}
	// A plain ping also begins with 0. The size of its map and its first key follow, where an encrypted packet has
	// its random nonce.
	if bytes.HasPrefix(packet[2:], []byte("\xa4Node")) {
		return nil
	}
	return errPadded
}

// checkStream returns an error if memberlist must not read a stream. It only reads as far as it must.
func checkStream(stream *bufio.Reader, acceptsPlain bool) error {
	messageType, err := stream.ReadByte()
	if err != nil {
		return err
	}
	if messageType == encryptMsg {
		return checkEncrypted(stream)
	}
	// memberlist rejects the stream with a helpful reason, and nothing from a stranger gets decoded.
	if !acceptsPlain {
		return nil
	}
	switch messageType {
	case pushPullMsg:
		return checkState(stream)
	case pingMsg, ackRespMsg, errMsg:
		return nil
	}
	// No node sends user messages or compressed ones, whose sizes memberlist would trust.
	return fmt.Errorf("%w: it has the type %d", errDamaged, messageType)
}

// checkEncrypted checks what follows encryptMsg.
func checkEncrypted(stream *bufio.Reader) error {
	const lengthBytes = 4
	header, err := stream.Peek(lengthBytes + 1)
	if err != nil {
		return err
	}
	if header[lengthBytes] == paddedVersion {
		return errPadded
	}
	return nil
}

// pushPullHeader and pushNodeState have all fields of memberlist's types, in their order, so that both decode any
// bytes in the same way.
type (
	pushPullHeader struct {
		Nodes        int
		UserStateLen int
		Join         bool
	}
	pushNodeState struct {
		Name        string
		Addr        []byte
		Port        uint16
		Meta        []byte
		Incarnation uint32
		State       int
		Vsn         []uint8
	}
)

// checkState checks what follows pushPullMsg. memberlist indexes each node's versions without checking their number.
func checkState(stream io.Reader) error {
	decoder := codec.NewDecoder(stream, &codec.MsgpackHandle{})
	var header pushPullHeader
	if err := decoder.Decode(&header); err != nil {
		return err
	}
	for range header.Nodes {
		var node pushNodeState
		if err := decoder.Decode(&node); err != nil {
			return err
		}
		if len(node.Vsn) < versionsPerNode {
			return fmt.Errorf("%w: a node has %d of %d protocol versions", errDamaged, len(node.Vsn), versionsPerNode)
		}
	}
	return nil
}

// checkedConn checks a stream during the first Read, so that memberlist's goroutine waits for it, with its deadline.
type checkedConn struct {
	net.Conn
	acceptsPlain bool
	// The first Read sets both. checked has the stream from its first byte, and err is the check's result.
	checked io.Reader
	err     error
}

// Read implements [net.Conn].
func (c *checkedConn) Read(b []byte) (int, error) {
	if c.checked == nil {
		var seen bytes.Buffer
		stream := io.TeeReader(io.LimitReader(c.Conn, maxStreamBytes), &seen)
		c.err = checkStream(bufio.NewReader(stream), c.acceptsPlain)
		c.checked = io.MultiReader(&seen, c.Conn)
	}
	if c.err != nil {
		return 0, c.err
	}
	return c.checked.Read(b)
}

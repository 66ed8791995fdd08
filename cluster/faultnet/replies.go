package faultnet

import (
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
)

// Reply identifies the replies that LoseReplies loses.
type Reply struct {
	// Kind is the kind of the connection.
	Kind transport.Kind
	// Method is the method of the call, or 0 for Raft's requests.
	Method rpc.Method
}

// replies tracks the requests on one connection, to recognize their replies.
type replies struct {
	kind transport.Kind
	// handshake is how many bytes of the handshake are still to come, by [Direction].
	handshake [2]int

	// frames finds the frames of calls, by [Direction]. methods has the calls without a reply so
	// far.
	frames  [2]frames
	methods map[uint64]rpc.Method

	// asked is set while one of Raft's requests has no reply. Raft sends one at a time on each
	// connection, because it doesn't pipeline them here.
	asked bool
}

func newReplies(kind transport.Kind) *replies {
	r := &replies{kind: kind, methods: make(map[uint64]rpc.Method)}
	r.handshake = [2]int{ToTarget: transport.HandshakeSize, ToDialer: transport.AnswerSize}
	return r
}

// next reads the next bytes of one direction, and returns the replies that begin in them.
func (r *replies) next(d Direction, data []byte) []Reply {
	n := min(r.handshake[d], len(data))
	r.handshake[d] -= n
	data = data[n:]
	switch {
	case len(data) == 0:
		return nil
	case r.kind == transport.KindCalls:
		return r.nextCalls(d, data)
	case r.kind == transport.KindRaft:
		begins := d == ToDialer && r.asked
		r.asked = d == ToTarget
		if begins {
			return []Reply{{Kind: transport.KindRaft}}
		}
	}
	return nil
}

func (r *replies) nextCalls(d Direction, data []byte) (found []Reply) {
	for _, head := range r.frames[d].next(data) {
		switch head.Kind {
		case rpc.KindCall:
			r.methods[head.Number] = rpc.Method(head.Code)
		case rpc.KindReply:
			found = append(found, Reply{Kind: transport.KindCalls, Method: r.methods[head.Number]})
			delete(r.methods, head.Number)
		case rpc.KindPing, rpc.KindPong:
		}
	}
	return found
}

// frames finds the frames of package rpc in one direction of a connection.
type frames struct {
	// body is how many bytes of the last frame's body are still to come.
	body int
	// head is the part of the next frame's head that has arrived.
	head []byte
	// broken is set when the bytes aren't a valid frame. The rest is ignored.
	broken bool
}

// next returns the heads that data completes.
func (f *frames) next(data []byte) (heads []rpc.Head) {
	for len(data) > 0 && !f.broken {
		if f.body > 0 {
			n := min(f.body, len(data))
			f.body -= n
			data = data[n:]
			continue
		}
		n := min(rpc.HeadSize-len(f.head), len(data))
		f.head = append(f.head, data[:n]...)
		data = data[n:]
		if len(f.head) < rpc.HeadSize {
			break
		}
		head, err := rpc.DecodeHead([rpc.HeadSize]byte(f.head))
		if err != nil {
			f.broken = true
			break
		}
		heads = append(heads, head)
		f.body = head.BodySize
		f.head = f.head[:0]
	}
	return heads
}

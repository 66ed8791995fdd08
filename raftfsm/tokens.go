package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxTokens is the maximum number of tokens.
	MaxTokens = 1000
	// MaxTokenBytes is the maximum size of one token's data.
	MaxTokenBytes = 32 << 10
)

// ErrTooManyTokens means that a batch would result in more than [MaxTokens] tokens. The batch
// changes nothing.
var ErrTooManyTokens = errors.New("there are 1,000 tokens already")

// Tokens maps the id of each token to its data. The state machine only stores the data: package
// httpapi/access reads it, and decides who may do what. A Tokens map is never modified, because
// each change creates a new one.
type Tokens map[uint32][]byte

// metaToken is the prefix of the metadata names of tokens. It's followed by the token's id as eight
// hexadecimal digits.
const metaToken = "token/"

func tokenName(id uint32) string { return fmt.Sprintf("%s%08x", metaToken, id) }

func parseTokenName(name string) (id uint32, err error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(name, metaToken), 16, 32)
	if err != nil {
		return uint32(n), err
	}
	if tokenName(uint32(n)) != name {
		return uint32(n), errors.New("no name of a token")
	}
	return uint32(n), nil
}

func (d *draft) putToken(o *Operation)    { d.setToken(o.Subject, slices.Clone(o.Argument)) }
func (d *draft) removeToken(o *Operation) { d.setToken(o.Subject, nil) }

// setToken adds, replaces or, if data is nil, removes a token.
func (m *machine) setToken(id uint32, data []byte) {
	m.tokens = maps.Clone(m.tokens)
	m.tokens[id] = data
	if data == nil {
		delete(m.tokens, id)
	}
	m.change(tokenName(id), data)
	m.tokensChanged = true
}

// appendTo appends the tokens, sorted by id, to the data for the digest: for each token its id as a
// u32, its length as a u32 and its data.
func (t Tokens) appendTo(dst []byte) []byte {
	for _, id := range slices.Sorted(maps.Keys(t)) {
		dst = binary.BigEndian.AppendUint32(dst, id)
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(t[id])))
		dst = append(dst, t[id]...)
	}
	return dst
}

// OnTokens calls changed with all tokens, now and after each change. Later calls come from the
// state machine's goroutine, so changed must not block and must not call the state machine.
func (f *FSM) OnTokens(changed func(map[uint32][]byte)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.onTokens = changed
	changed(f.tokens)
}

// tellTokens reports the tokens that have changed since the last call.
func (f *FSM) tellTokens() {
	if f.tokensChanged && f.onTokens != nil {
		f.onTokens(f.tokens)
	}
	f.tokensChanged = false
}

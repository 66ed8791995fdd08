package access

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json"
)

// Tokens finds the grants of all tokens that a node knows. The zero value knows none.
type Tokens struct {
	byHash atomic.Pointer[map[[sha256.Size]byte]*Grant]
	// known has the grants, and the values that they were created from, by the numbers of the
	// tokens. Only Replace uses it.
	known map[uint32]knownToken
}

type knownToken struct {
	value string
	hash  [sha256.Size]byte
	grant *Grant
}

// Replace sets all tokens. values has what the log keeps of each token, by its number. If a token
// is missing or has changed, its old grant ends. Only one goroutine may call Replace.
func (t *Tokens) Replace(values map[uint32][]byte) {
	known := make(map[uint32]knownToken, len(values))
	byHash := make(map[[sha256.Size]byte]*Grant, len(values))
	for id, value := range values {
		k, ok := t.known[id]
		if !ok || k.value != string(value) {
			if k, ok = newKnown(id, value); !ok {
				continue
			}
		}
		known[id] = k
		byHash[k.hash] = k.grant
	}
	before := t.known
	t.known = known
	t.byHash.Store(&byHash)
	for id, k := range before {
		if known[id].grant != k.grant {
			k.grant.end()
		}
	}
}

// newKnown returns false for a value with unknown fields. They could be limits, so such a token is
// only valid on nodes that know the fields.
func newKnown(id uint32, value []byte) (knownToken, bool) {
	var k kept
	if err := json.Unmarshal(value, &k, json.RejectUnknownMembers(true)); err != nil || len(k.Hash) != sha256.Size {
		return knownToken{}, false
	}
	// Releases up to 0.14.0 stored topics with the right admin, although they had no effect.
	if slices.Contains(k.Can, Admin) {
		k.Topics = allTopics
	}
	grant := newGrant(Token{Settings: k.Settings, ID: FormatID(id), Created: k.Created})
	return knownToken{string(value), [sha256.Size]byte(k.Hash), grant}, true
}

// grants returns the grants of all tokens, including expired ones, by the hashes of their texts.
func (t *Tokens) grants() map[[sha256.Size]byte]*Grant {
	if byHash := t.byHash.Load(); byHash != nil {
		return *byHash
	}
	return nil
}

// Grant returns the grant for the text of a token, or nil if the token is not known or has expired.
func (t *Tokens) Grant(text string) *Grant {
	// The hash finds the text, so the duration of the search doesn't reveal how much of a wrong
	// text is right.
	return t.grants()[sha256.Sum256([]byte(text))].unlessExpired()
}

// Expired returns the grant for the text of an expired token, or nil. Only its owner can know the
// text, so nobody else learns that the token existed.
func (t *Tokens) Expired(text string) *Grant {
	if g := t.grants()[sha256.Sum256([]byte(text))]; g != nil && g.expired() {
		return g
	}
	return nil
}

// NextExpiry returns when the next token expires, or the zero time if no token is valid.
func (t *Tokens) NextExpiry(now time.Time) (next time.Time) {
	for _, token := range t.List() {
		if token.Expires.After(now) && (next.IsZero() || token.Expires.Before(next)) {
			next = token.Expires
		}
	}
	return next
}

// GrantOf returns the grant for the token with an id, or nil. The caller must have verified that
// the sender had the token.
func (t *Tokens) GrantOf(id string) *Grant {
	for _, g := range t.grants() {
		if g.ID == id {
			return g.unlessExpired()
		}
	}
	return nil
}

// List returns all tokens, including expired ones. The newest is the last.
func (t *Tokens) List() []Token {
	tokens := []Token{}
	for _, g := range t.grants() {
		tokens = append(tokens, g.Token)
	}
	slices.SortFunc(tokens, func(a, b Token) int {
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
	return tokens
}

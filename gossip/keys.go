package gossip

import (
	"bytes"
	"strings"

	"github.com/hashicorp/memberlist"
)

// SetKeys replaces Config.Keys, which must not have been empty. Call it with one or two keys, after
// the other nodes accept the first one.
func (g *Gossip) SetKeys(keys [][]byte) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return setKeys(g.keys, keys)
}

// setKeys leaves one or two keys in a ring, and encrypts with the first. The ring never has more
// than two keys, and only its last key is ever removed, because removing another one would
// overwrite keys that memberlist is decrypting with.
func setKeys(ring *memberlist.Keyring, keys [][]byte) error {
	wanted := func(key []byte) bool {
		return bytes.Equal(key, keys[0]) || bytes.Equal(key, keys[len(keys)-1])
	}
	have := ring.GetKeys()
	if last := have[len(have)-1]; len(have) > 1 && (!wanted(last) || !wanted(have[0])) {
		if err := ring.RemoveKey(last); err != nil {
			return err
		}
	}
	if err := ring.AddKey(keys[0]); err != nil {
		return err
	}
	if err := ring.UseKey(keys[0]); err != nil {
		return err
	}
	have = ring.GetKeys()
	if last := have[len(have)-1]; !wanted(last) {
		if err := ring.RemoveKey(last); err != nil {
			return err
		}
	}
	return ring.AddKey(keys[len(keys)-1])
}

// keyErrors replaces memberlist's error texts about a wrong key with what they mean.
var keyErrors = strings.NewReplacer(
	"no installed keys could decrypt the message", "the other node has another cluster secret",
	"encryption is configured but remote state is not encrypted", "the other node has no cluster secret",
	"remote state is encrypted and encryption is not configured",
	"the other node has a cluster secret, and this one has none",
)

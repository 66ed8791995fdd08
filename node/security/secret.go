package security

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/internal/textfile"
)

const (
	secretPrefix = "oncelog_secret_"
	secretBytes  = 32
	// hidden replaces a secret whenever someone prints it.
	hidden = "[secret]"
)

// Secret is a cluster's secret. It prints as [secret].
type Secret struct {
	// key is a pointer to a pointer because package fmt calls no methods on unexported fields. If a
	// struct has an unexported field of type Secret, fmt therefore prints an address. With a single
	// pointer, some verbs would print the target.
	key **[secretBytes]byte
}

func newSecret(key *[secretBytes]byte) Secret { return Secret{&key} }

// New returns a random secret.
func New() Secret {
	key := new([secretBytes]byte)
	_, _ = rand.Read(key[:]) // It never fails.
	return newSecret(key)
}

// Text returns the secret in the format of the secret file.
func (s Secret) Text() string {
	return secretPrefix + base64.RawURLEncoding.EncodeToString((*s.key)[:])
}

// String implements [fmt.Stringer].
func (Secret) String() string { return hidden }

// Format implements [fmt.Formatter]. Without it, %d would print the address.
func (Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, hidden) }

// MarshalText implements [encoding.TextMarshaler], which JSON and package slog use.
func (Secret) MarshalText() ([]byte, error) { return []byte(hidden), nil }

// IsCredential reports whether text looks like a secret or a token. Someone may enter one instead
// of its file name, and error messages contain file names.
func IsCredential(text string) bool {
	const shortest = 50
	return strings.HasPrefix(text, "oncelog_") && len(text) >= shortest
}

var errNotSecret = fmt.Errorf("isn't a secret: %q and 43 characters", secretPrefix)

func parseSecret(text string) (Secret, error) {
	encoded, ok := strings.CutPrefix(text, secretPrefix)
	key, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	if !ok || err != nil || len(key) != secretBytes {
		return Secret{}, errNotSecret
	}
	return newSecret((*[secretBytes]byte)(key)), nil
}

// Secrets contains the secrets of a cluster: one, or two while the secret is being changed. The
// first one is used, but both are accepted.
type Secrets []Secret

// ErrSecret means that a secret or its file is invalid. The error never contains the secret.
var ErrSecret = errors.New("cluster secret")

// Parse returns the secrets in the text of a file. Comments begin with #. Errors refer to the file
// by name.
func Parse(name, text string) (Secrets, error) {
	var secrets Secrets
	number := 0
	for line := range strings.Lines(text) {
		number++
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		s, err := parseSecret(line)
		if err != nil {
			return nil, fmt.Errorf("%w: %s:%d: %w", ErrSecret, name, number, err)
		}
		secrets = append(secrets, s)
	}
	switch {
	case len(secrets) == 0:
		return nil, fmt.Errorf(`%w: %s is empty: make one with "oncelog secret new"`, ErrSecret, name)
	case len(secrets) > maxSecrets:
		return nil, fmt.Errorf("%w: %s has %d secrets: at most %d, the one in use and the next or the last one",
			ErrSecret, name, len(secrets), maxSecrets)
	case len(secrets) == maxSecrets && secrets[0].ID() == secrets[1].ID():
		return nil, fmt.Errorf("%w: %s has the same secret twice: remove a line", ErrSecret, name)
	}
	return secrets, nil
}

// maxSecrets is the maximum number of accepted secrets. With more, memberlist can't safely remove a
// key.
const maxSecrets = 2

// IDs returns the public ids of the secrets.
func (s Secrets) IDs() []string {
	ids := make([]string, len(s))
	for i := range s {
		ids[i] = s[i].ID()
	}
	return ids
}

// contains reports whether s contains all secrets in other.
func (s Secrets) contains(other Secrets) bool {
	for _, o := range other {
		found := false
		for _, own := range s {
			found = found || **own.key == **o.key
		}
		if !found {
			return false
		}
	}
	return true
}

// Read reads the secrets in a file.
func Read(file string) (Secrets, error) {
	text, err := readFile(file)
	if err != nil {
		return nil, err
	}
	return Parse(file, text)
}

func readFile(file string) (string, error) {
	if IsCredential(file) {
		return "", fmt.Errorf("%w: the setting for its file has its text; give it the name of a file", ErrSecret)
	}
	text, err := textfile.Read(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf(`%w: there is no file %s: copy it from another node; `+
			`only for a new cluster, make it with "oncelog secret new %s"`, ErrSecret, file, shellwords.Quote(file))
	case errors.Is(err, fs.ErrPermission):
		return "", fmt.Errorf("%w: %s cannot be read by user %d: give it the file with chown %d %s",
			ErrSecret, file, os.Geteuid(), os.Geteuid(), shellwords.Quote(file))
	case err != nil:
		return "", fmt.Errorf("%w: %w", ErrSecret, err)
	}
	return string(text), nil
}

// CheckMode returns a warning if every user of the machine can read a file, or "". This isn't an
// error, because some platforms mount all files this way.
func CheckMode(file string) string {
	info, err := os.Stat(file)
	if err != nil || info.Mode()&0o004 == 0 {
		return ""
	}
	return fmt.Sprintf("%s can be read by others (mode %04o): chmod 600 %s", file, info.Mode().Perm(), file)
}

// Create writes a new secret to a new file. It never overwrites an existing file.
func Create(file string) (Secret, error) {
	s := New()
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return s, fmt.Errorf("%w: %s exists: a cluster may use it; "+
			`to change a cluster's secret, use "oncelog secret next"`, ErrSecret, file)
	}
	if err != nil {
		return s, fmt.Errorf("%w: %w", ErrSecret, err)
	}
	_, err = f.WriteString(s.Text() + "\n")
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return s, fmt.Errorf("%w: %w", ErrSecret, err)
	}
	return s, nil
}

// These comments follow the second secret in a file, and show which step of Next comes next.
const (
	nextMark = "# next"
	lastMark = "# last"
)

// Next performs the next of three steps that change the secret in a file: accept the new secret,
// use the new secret, and stop accepting the old one. It returns the secrets that are in the file
// afterwards.
func Next(file string) (Secrets, error) {
	text, err := readFile(file)
	if err != nil {
		return nil, err
	}
	secrets, err := Parse(file, text)
	if err != nil {
		return nil, err
	}
	mark := ""
	switch {
	case len(secrets) == 1:
		secrets = append(secrets, New())
		mark = nextMark
	case strings.Contains(text, nextMark):
		secrets[0], secrets[1] = secrets[1], secrets[0]
		mark = lastMark
	case strings.Contains(text, lastMark):
		secrets = secrets[:1]
	default:
		return nil, fmt.Errorf("%w: %s has two secrets, and the second has no mark: "+
			"write %q after it if no node uses it yet, or %q if all nodes use the first",
			ErrSecret, file, nextMark, lastMark)
	}
	lines := secrets[0].Text() + "\n"
	if len(secrets) > 1 {
		lines += secrets[1].Text() + " " + mark + "\n"
	}
	return secrets, rewriteSecretFile(file, lines)
}

// rewriteSecretFile replaces a file atomically. After a crash, the file has either its old or its
// new text. Unlike the files of a data directory, this one is managed by the operator, so
// rewriteSecretFile follows links, and keeps the file's mode and owner.
func rewriteSecretFile(file, text string) error {
	file, err := filepath.EvalSymlinks(file)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSecret, err)
	}
	info, err := os.Stat(file)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSecret, err)
	}
	f, err := os.CreateTemp(filepath.Dir(file), "."+filepath.Base(file)+".*")
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSecret, err)
	}
	_, err = f.WriteString(text)
	if owner, ok := info.Sys().(*syscall.Stat_t); ok { // otherwise, root would take the file away from the node's user
		err = errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)))
	}
	err = errors.Join(err, f.Chmod(info.Mode().Perm()), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSecret, errors.Join(err, os.Remove(f.Name())))
	}
	// Without this, a power loss could bring back a secret that was just retired.
	if err := durable.SyncDir(filepath.Dir(file)); err != nil {
		return fmt.Errorf("%w: %w", ErrSecret, err)
	}
	return nil
}

// These are the HKDF infos for everything that is derived from a secret. Changing one would cut off
// nodes with an earlier version.
const (
	idInfo            = "oncelog id 1"             // the secret's public id: the first 4 bytes
	gossipInfo        = "oncelog gossip 1"         // memberlist's key
	rootTokenInfo     = "oncelog root token 1"     // the root token
	sessionInfo       = "oncelog session 1"        // signs browser sessions, with HMAC-SHA256
	nodeAuthorityInfo = "oncelog node authority 1" // signs the nodes' certificates, with P-256
	apiAuthorityInfo  = "oncelog api authority 1"  // signs the HTTP API's certificates
)

const rootTokenPrefix = "oncelog_root_"

// derive returns a key of 32 bytes.
func (s Secret) derive(info string) []byte {
	key, err := hkdf.Key(sha256.New, (*s.key)[:], nil, info, sha256.Size)
	if err != nil {
		panic(err) // only a longer key would fail
	}
	return key
}

// ID returns the secret's public id: 8 hexadecimal digits that reveal nothing about the secret.
func (s Secret) ID() string { return hex.EncodeToString(s.derive(idInfo)[:4]) }

// RootToken returns the token that has full access to the HTTP API. It isn't stored anywhere.
func (s Secret) RootToken() string {
	return rootTokenPrefix + base64.RawURLEncoding.EncodeToString(s.derive(rootTokenInfo))
}

// derive returns a key of 32 bytes for each secret.
func (s Secrets) derive(info string) (keys [][]byte) {
	for i := range s {
		keys = append(keys, s[i].derive(info))
	}
	return keys
}

// GossipKeys returns the keys for gossip. The encryption key comes first.
func (s Secrets) GossipKeys() [][]byte { return s.derive(gossipInfo) }

package inbox

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/textfile"
)

// Scheme is how a sender signs its webhooks.
type Scheme string

// The schemes. Each signs with HMAC-SHA256.
const (
	// GitHub signs the body:
	// https://docs.github.com/en/webhooks/using-webhooks/validating-webhook-deliveries
	GitHub Scheme = "github"
	// Stripe signs the time and the body: https://docs.stripe.com/webhooks/signature
	Stripe Scheme = "stripe"
	// Standard signs the id, the time and the body: https://www.standardwebhooks.com
	Standard Scheme = "standard"
)

// ErrSignature means that the signature of a webhook is missing or wrong, or too old or too new.
var ErrSignature = errors.New("not signed by the sender")

// ErrSigningTime is the [ErrSignature] for a signature that is right, but too old or too new.
var ErrSigningTime = fmt.Errorf("%w", ErrSignature)

// tolerance is how far the time of a signature may differ from the node's time. Beyond that,
// someone may be replaying a recorded webhook.
const tolerance = 5 * time.Minute

// scheme describes the webhooks of a sender.
type scheme struct {
	// header contains the signature, and signature parses it.
	header    string
	signature func(value string, h http.Header) signature
	// timed is set if the sender also signs the time.
	timed bool
	// key returns the key for a secret.
	key func(secret string) ([]byte, error)
	// idHeader and typeHeader contain the webhook's id and type. If one of them is "", the body has
	// that value.
	idHeader, typeHeader string
	// hookHeader identifies the hook, if several hooks can send different bodies with the same id.
	hookHeader string
}

var schemes = map[Scheme]*scheme{
	GitHub: {
		header: "X-Hub-Signature-256", signature: githubSignature, key: plainKey,
		idHeader: "X-GitHub-Delivery", typeHeader: "X-GitHub-Event", hookHeader: "X-GitHub-Hook-ID",
	},
	Stripe: {header: "Stripe-Signature", signature: stripeSignature, timed: true, key: plainKey},
	Standard: {
		header: "Webhook-Signature", signature: standardSignature,
		timed: true, key: standardKey, idHeader: "Webhook-Id",
	},
}

// signature is the signature in a webhook's headers.
type signature struct {
	// prefix was signed in front of the body.
	prefix string
	// seconds is the time of the signature in seconds since 1970, or "" if it's unknown.
	seconds string
	// macs has a signature for each secret that the sender currently uses.
	macs [][]byte
}

// githubSignature reads "sha256=HEX".
func githubSignature(value string, _ http.Header) (s signature) {
	if mac, ok := strings.CutPrefix(value, "sha256="); ok {
		s.add(hex.DecodeString(mac))
	}
	return s
}

// stripeSignature reads "t=SECONDS,v1=HEX,v1=HEX". It ignores other versions.
func stripeSignature(value string, _ http.Header) (s signature) {
	for part := range strings.SplitSeq(value, ",") {
		switch name, value, _ := strings.Cut(part, "="); name {
		case "t":
			s.seconds = value
		case "v1":
			s.add(hex.DecodeString(value))
		}
	}
	s.prefix = s.seconds + "."
	return s
}

// standardHeaders returns the headers of Standard Webhooks. Svix, where the standard comes from,
// uses its own names for them.
func standardHeaders(h http.Header) http.Header {
	if h.Get("Webhook-Signature") != "" || h.Get("Svix-Signature") == "" {
		return h
	}
	return http.Header{
		"Webhook-Id": h["Svix-Id"], "Webhook-Timestamp": h["Svix-Timestamp"], "Webhook-Signature": h["Svix-Signature"],
	}
}

// standardSignature reads "v1,BASE64 v1,BASE64". It ignores other versions.
func standardSignature(value string, h http.Header) signature {
	s := signature{seconds: h.Get("Webhook-Timestamp")}
	for part := range strings.FieldsSeq(value) {
		if mac, ok := strings.CutPrefix(part, "v1,"); ok {
			s.add(base64.StdEncoding.DecodeString(mac))
		}
	}
	s.prefix = h.Get("Webhook-Id") + "." + s.seconds + "."
	return s
}

// add adds a signature if it was decoded without an error.
func (s *signature) add(mac []byte, err error) {
	if err == nil {
		s.macs = append(s.macs, mac)
	}
}

// matches reports whether one of the signatures was created with key. The time that it takes
// doesn't reveal how much of a wrong signature is right.
func (s *signature) matches(key, body []byte) bool {
	want := s.mac(key, body)
	return slices.ContainsFunc(s.macs, func(mac []byte) bool { return hmac.Equal(mac, want) })
}

// mac returns the signature that key creates.
func (s *signature) mac(key, body []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(s.prefix))
	h.Write(body)
	return h.Sum(nil)
}

// Signer signs webhooks according to [Standard]. The zero Signer has no secret, and adds only an id
// and a time.
type Signer struct{ keys [][]byte }

// NewSigner returns a Signer with the secret in a file. If the file has a second secret, each
// webhook gets both signatures, so that receivers can change their secret at any time.
func NewSigner(secretFile string) (*Signer, error) {
	keys, err := (&Inbox{Scheme: Standard, SecretFile: secretFile}).keys()
	return &Signer{keys}, err
}

// Sign sets the headers of a webhook. If you resend a webhook, use the same id.
func (s *Signer) Sign(h http.Header, id string, now time.Time, body []byte) {
	seconds := strconv.FormatInt(now.Unix(), 10)
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", seconds)
	signed := signature{prefix: id + "." + seconds + "."}
	var signatures []string
	for _, key := range s.keys {
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(signed.mac(key, body)))
	}
	if signatures != nil {
		h.Set("Webhook-Signature", strings.Join(signatures, " "))
	}
}

// verify returns an [ErrSignature] unless one of keys signed the webhook, at a time close to now.
func (s *scheme) verify(keys [][]byte, h http.Header, body []byte, now time.Time) error {
	value := h.Get(s.header)
	if value == "" {
		return fmt.Errorf("%w: the header %s is missing", ErrSignature, s.header)
	}
	signed := s.signature(value, h)
	if !slices.ContainsFunc(keys, func(key []byte) bool { return signed.matches(key, body) }) {
		return fmt.Errorf("%w: %s does not match the body and this node's secret", ErrSignature, s.header)
	}
	seconds, err := strconv.ParseInt(signed.seconds, 10, 64)
	if s.timed && (err != nil || now.Sub(time.Unix(seconds, 0)).Abs() > tolerance) {
		return fmt.Errorf("%w: it was signed at %s, which is more than %s from this node's time, %d",
			ErrSigningTime, signed.seconds, tolerance, now.Unix())
	}
	return nil
}

// maxSecrets is how many secrets a file may have: the current one, and the next or the previous
// one.
const maxSecrets = 2

// keys reads the secrets of the inbox. It rejects a file with more lines, which is probably another
// file that isn't secret.
func (i *Inbox) keys() ([][]byte, error) {
	secrets, err := i.secrets()
	if err != nil {
		return nil, err
	}
	if len(secrets) < 1 || len(secrets) > maxSecrets {
		return nil, fmt.Errorf("%s has %d lines, not counting comments: it must have the sender's secret, "+
			"and may have a second one while they change", i.SecretFile, len(secrets))
	}
	keys := make([][]byte, len(secrets))
	for n, secret := range secrets {
		if keys[n], err = schemes[i.Scheme].key(secret); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", i.SecretFile, n+1, err)
		}
	}
	return keys, nil
}

// secrets returns the lines of the secret's file, except blank lines and comments. Those must never count as a second
// secret, because anyone could sign with them.
func (i *Inbox) secrets() ([]string, error) {
	text, err := textfile.Read(i.SecretFile)
	if fault, ok := errors.AsType[*fs.PathError](err); ok {
		err = fmt.Errorf("the secret's file cannot be read: %w", fault.Err) // the file's name may be the secret itself
	}
	if err != nil {
		return nil, err
	}
	lines := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
	return slices.DeleteFunc(lines, func(line string) bool {
		return strings.TrimSpace(line) == "" || strings.HasPrefix(line, "# ")
	}), nil
}

var oddSecret = regexp.MustCompile(`^[\s\p{Zs}]|[\s\p{Zs}]$|^".*"$|^'.*'$`)

// shortestKey is the minimum length in bytes of a key that can't be guessed.
const shortestKey = 16

// Warning returns a sentence about a secret that is too short, or that looks like a mistake, or "".
// This isn't an error, because senders may already use the secret.
func (i *Inbox) Warning() string {
	keys, _ := i.keys() // Check reports the error.
	secrets, _ := i.secrets()
	// Only where a line is the key itself, its spaces and quotes count. Windows' echo writes both.
	isOdd := func(key []byte) bool { return slices.Contains(secrets, string(key)) && oddSecret.Match(key) }
	if slices.ContainsFunc(keys, isOdd) {
		return fmt.Sprintf("a line of %s has quotes or white space around it: "+
			"the whole line counts as a secret, so remove whatever the sender's secret doesn't contain", i.SecretFile)
	}
	if !slices.ContainsFunc(keys, func(key []byte) bool { return len(key) < shortestKey }) {
		return ""
	}
	return fmt.Sprintf("the secret in %s has fewer than %d bytes: "+
		"anyone who has seen one webhook can guess it, and then sign others; replace it",
		i.SecretFile, shortestKey)
}

// plainKey returns the key of a sender that uses the secret itself as the key.
func plainKey(secret string) ([]byte, error) { return []byte(secret), nil }

// standardKey returns the key in a secret as senders show it: "whsec_BASE64", "v1,whsec_BASE64" or
// only the base64, in either alphabet, with or without padding.
func standardKey(secret string) ([]byte, error) {
	text := strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(secret), "v1,"), "whsec_")
	text = strings.NewReplacer("-", "+", "_", "/", "=", "").Replace(text)
	key, err := base64.RawStdEncoding.DecodeString(text)
	if err != nil || len(key) == 0 {
		// Leave out the error of base64, because it could contain a part of the secret.
		return nil, errors.New("must be whsec_ and base64, as the sender shows it")
	}
	return key, nil
}

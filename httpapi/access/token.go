package access

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/oncelog/oncelog"
)

// Right is a permission that a token can have.
type Right string

// The rights.
const (
	Publish Right = "publish"
	Read    Right = "read"
	// Consume allows the use of durable consumers and of their events.
	Consume Right = "consume"
	// Admin includes all other rights.
	Admin Right = "admin"
	// Define includes Read, for all topics. It also allows creating meters and consumers and setting
	// schemas, but nothing that removes data or makes a consumer skip events.
	Define Right = "define"
)

// Rights has all rights.
var Rights = []Right{Publish, Read, Consume, Admin, Define}

// Limits of a token's settings.
const (
	MaxNameBytes = 64
	MaxTopics    = 100
	MaxRate      = 1_000_000_000
	// Lifetime is how long a token is valid by default.
	Lifetime = 365 * 24 * time.Hour
)

// Settings describe a token and what it may do.
type Settings struct {
	// Name helps people to recognize the token.
	Name string  `json:"name"`
	Can  []Right `json:"can"`
	// Topics are the ones that the token may publish to, read and consume. [Admin] and [Define] have all topics.
	Topics oncelog.TopicPatterns `json:"topics,omitempty"`
	// Rate is how many events per second each node accepts from the token. 0 means no limit.
	Rate    int       `json:"rate"`
	Expires time.Time `json:"expires,omitzero"`
}

// Check returns the errors of all fields, with pointers into the request to create a token.
func (s *Settings) Check(now time.Time) error {
	var faults []oncelog.FieldError
	require := func(ok bool, pointer, detail string, args ...any) {
		if !ok {
			faults = append(faults, oncelog.FieldError{Pointer: pointer, Detail: fmt.Sprintf(detail, args...)})
		}
	}
	require(isName(s.Name) && len(s.Name) <= MaxNameBytes, "/name",
		"must be 1 to %d bytes without control characters", MaxNameBytes)
	require(len(s.Can) > 0, "/can", "must have at least one of %s", join(Rights))
	for i, r := range s.Can[:min(len(s.Can), len(Rights)+1)] { // one more shows that a right is listed twice
		require(slices.Contains(Rights, r) && !slices.Contains(s.Can[:i], r), fmt.Sprintf("/can/%d", i),
			"must be one of %s, each once", join(Rights))
	}
	require(len(s.Topics) > 0 && len(s.Topics) <= MaxTopics, "/topics", "must have 1 to %d names", MaxTopics)
	for i, pattern := range s.Topics[:min(len(s.Topics), MaxTopics)] {
		beginning, open := strings.CutSuffix(pattern, "*")
		require(isName(beginning) || open && beginning == "", fmt.Sprintf("/topics/%d", i),
			"must be the name of a topic, or the beginning of names with a * behind it")
	}
	// Backups, tokens, meters and schemas aren't checked against a token's topics, so a limit would only seem to hold.
	if right, ok := s.unlimitedRight(); ok {
		require(s.hasAllTopics(), "/topics", "must be left out, because the right %s applies to all topics", right)
	}
	require(s.Rate >= 0 && s.Rate <= MaxRate, "/rate",
		"must be a number of events from 1 to %d, or 0 for any number", MaxRate)
	require(s.Expires.After(now), "/expires", "must be a time to come")
	if len(faults) > 0 {
		return &oncelog.ValidationError{Fields: faults, What: "token"}
	}
	return nil
}

func (s *Settings) hasAllTopics() bool { return slices.Contains(s.Topics, "*") }

// unlimitedRight returns a right of the token that can't be limited to some topics.
func (s *Settings) unlimitedRight() (_ Right, ok bool) {
	for _, right := range []Right{Admin, Define} {
		if slices.Contains(s.Can, right) {
			return right, true
		}
	}
	return "", false
}

// isName reports whether s could be the name of a topic.
func isName(s string) bool {
	e := oncelog.Event{Topic: s, EventID: "x", Source: "x", Timestamp: time.Unix(0, 0), Payload: []byte("{}")}
	return e.Validate() == nil
}

// Token is a token without its secret text.
type Token struct {
	// ID identifies the token in requests to revoke it. It has 8 hexadecimal digits.
	ID string `json:"id"`
	Settings
	Created time.Time `json:"created"`
}

// kept is a token as the log stores it, in JSON.
type kept struct {
	Settings `json:",inline"`
	// Hash is the SHA-256 of the text. The text has 256 random bits, so a slower hash wouldn't
	// protect it any better.
	Hash    []byte    `json:"hash"`
	Created time.Time `json:"created"`
}

const textPrefix = "oncelog_token_"

// New creates a token. It returns the token's number, the value that the log keeps, and the secret
// text, which nobody can recover later.
func New(s Settings, now time.Time) (id uint32, value []byte, text string, err error) {
	random := make([]byte, 32)
	_, _ = rand.Read(random) // It never fails.
	text = textPrefix + base64.RawURLEncoding.EncodeToString(random)
	hash := sha256.Sum256([]byte(text))
	k := kept{Settings: s, Hash: hash[:], Created: now.UTC().Truncate(time.Second)}
	value, err = json.Marshal(&k)
	return binary.BigEndian.Uint32(k.Hash[:]), value, text, err
}

// FormatID returns a token's number as its ID.
func FormatID(id uint32) string { return fmt.Sprintf("%08x", id) }

// ParseID is the inverse of FormatID. It returns false for any other text.
func ParseID(text string) (id uint32, ok bool) {
	_, err := fmt.Sscanf(text, "%08x", &id)
	return id, err == nil && FormatID(id) == text
}

// join returns a list that people can read.
func join(rights []Right) string {
	texts := make([]string, len(rights))
	for i, r := range rights {
		texts[i] = string(r)
	}
	if len(texts) < 2 {
		return strings.Join(texts, "")
	}
	return strings.Join(texts[:len(texts)-1], ", ") + " and " + texts[len(texts)-1]
}

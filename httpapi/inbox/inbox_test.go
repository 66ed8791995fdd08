package inbox_test

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/inbox"
)

// sample is a webhook from the sender's documentation, in testdata. Its signature was created with
// openssl.
type sample struct {
	scheme  inbox.Scheme
	secret  string
	signed  int64
	topic   string
	eventID string
}

var samples = []sample{
	{inbox.GitHub, "It's a Secret to Everybody", 1680064029, "hooks.issues", "72d3162e-cc78-11e3-81ab-4c9367dc0958"},
	{inbox.Stripe, "whsec_test_secret", 1680064029, "hooks.customer.subscription.updated", "evt_1MqqbKLt4dXK03v5qaIbiNCC"},
	{inbox.Standard, "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", 1674087231, "hooks.contact.created", "msg_2KWPBgLlAfxdpx2AI54pPJ85f4W"},
}

// read returns the headers and the body of a sample.
func (s sample) read(tb testing.TB) (http.Header, []byte) {
	tb.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", string(s.scheme)+".http"))
	require.NoError(tb, err)
	head, body, found := bytes.Cut(text, []byte("\n\n"))
	require.True(tb, found)
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(string(head) + "\n\n")))
	require.NoError(tb, err)
	return r.Header, bytes.TrimSuffix(body, []byte("\n"))
}

// inbox returns an inbox with the secrets in its file.
func (s sample) inbox(tb testing.TB, secrets string) *inbox.Inbox {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "secret")
	require.NoError(tb, os.WriteFile(path, []byte(secrets), 0o600))
	return &inbox.Inbox{Name: "box", Scheme: s.scheme, SecretFile: path, Topic: "hooks"}
}

// A short secret still works after an upgrade, but causes a warning.
func TestShortSecretsGetAWarning(t *testing.T) {
	t.Parallel()
	for _, s := range samples {
		require.Empty(t, s.inbox(t, s.secret).Warning())
		box := s.inbox(t, s.secret+"\nwhsec_AAAA\n")
		require.NoError(t, box.Check())
		require.Contains(t, box.Warning(), "has fewer than 16 bytes")
		require.NotContains(t, box.Warning(), "AAAA")
	}
}

func TestACommentIsNoSecret(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "github.key")
	require.NoError(t, os.WriteFile(file, []byte("# GitHub\n#a-secret-with-a-hash\n"), 0o600))
	box := inbox.Inbox{Name: "github", Scheme: inbox.GitHub, SecretFile: file, Topic: "github"}
	deliver := func(secret string) error {
		body := []byte("{}")
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write(body)
		h := http.Header{}
		h.Set("X-GitHub-Delivery", "1")
		h.Set("X-GitHub-Event", "ping")
		h.Set("X-Hub-Signature-256", fmt.Sprintf("sha256=%x", mac.Sum(nil)))
		_, err := box.Event(h, body, time.Now())
		return err
	}
	require.ErrorIs(t, deliver("# GitHub"), inbox.ErrSignature)
	require.NoError(t, deliver("#a-secret-with-a-hash"))
}

func TestSecretsAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	for _, s := range samples {
		h, body := s.read(t)
		for _, text := range []string{"\ufeff" + s.secret + "\r\n", " \n" + s.secret + "\n\t\n", "# from the dashboard\n" + s.secret} {
			box := s.inbox(t, text)
			require.NoError(t, box.Check())
			require.Empty(t, box.Warning())
			_, err := box.Event(h, body, time.Unix(s.signed, 0))
			require.NoError(t, err)
		}
		for _, text := range []string{s.secret + " \r\n", `"` + s.secret + `"`} {
			box := s.inbox(t, text)
			if box.Check() != nil {
				require.ErrorContains(t, box.Check(), "line 1: must be whsec_ and base64")
			} else if box.Warning() != "" {
				require.Contains(t, box.Warning(), "the whole line counts as a secret")
			} else {
				_, err := box.Event(h, body, time.Unix(s.signed, 0))
				require.NoError(t, err, "%q", text)
			}
		}
	}
}

func TestSamplesBecomeEvents(t *testing.T) {
	t.Parallel()
	for _, s := range samples {
		t.Run(string(s.scheme), func(t *testing.T) {
			t.Parallel()
			box := s.inbox(t, s.secret+"\n")
			require.NoError(t, box.Check())
			h, body := s.read(t)
			now := time.Unix(s.signed, 5)
			e, err := box.Event(h, body, now)
			require.NoError(t, err)
			var compact bytes.Buffer
			require.NoError(t, json.Compact(&compact, body))
			require.Equal(t, oncelog.Event{Topic: s.topic, EventID: s.eventID, Timestamp: now.UTC(), Source: "box", Payload: compact.Bytes()}, e)
		})
	}
}

// Any change to the signed data makes the signature invalid.
func TestChangedSamplesAreRefused(t *testing.T) {
	t.Parallel()
	for _, s := range samples {
		t.Run(string(s.scheme), func(t *testing.T) {
			t.Parallel()
			box := s.inbox(t, s.secret)
			h, body := s.read(t)
			refused := func(what string, h http.Header, body []byte) {
				t.Helper()
				_, err := box.Event(h, body, time.Unix(s.signed, 0))
				require.ErrorIs(t, err, inbox.ErrSignature, what)
				require.NotContains(t, err.Error(), s.secret)
			}
			for i := range body {
				changed := bytes.Clone(body)
				changed[i] ^= 1
				refused(fmt.Sprint("byte ", i), h, changed)
			}
			refused("a byte less", h, body[1:])
			refused("a byte more", h, append(bytes.Clone(body), '\n'))
			for _, name := range []string{"X-Hub-Signature-256", "Stripe-Signature", "Webhook-Signature", "Webhook-Id", "Webhook-Timestamp"} {
				value := h.Get(name)
				if value == "" {
					continue
				}
				for _, wrong := range []string{"", value[:len(value)/2], "sha256=", "t=1,v1=", "v1,"} {
					changed := h.Clone()
					changed.Set(name, wrong)
					refused(name+": "+wrong, changed, body)
				}
			}
		})
	}
}

// GitHub doesn't sign the time. The signatures of other senders are valid for five minutes before
// and after their time.
func TestOldSignaturesAreRefused(t *testing.T) {
	t.Parallel()
	for _, s := range samples {
		box := s.inbox(t, s.secret)
		h, body := s.read(t)
		for off, good := range map[time.Duration]bool{
			-5 * time.Minute: true, 5 * time.Minute: true, -5*time.Minute - 1: false, 5*time.Minute + 1: false, 1e6 * time.Hour: false,
		} {
			_, err := box.Event(h, body, time.Unix(s.signed, 0).Add(off))
			if good || s.scheme == inbox.GitHub {
				require.NoError(t, err, "%s %s", s.scheme, off)
			} else {
				require.ErrorIs(t, err, inbox.ErrSignature, "%s %s", s.scheme, off)
			}
		}
	}
}

// These vectors are published by GitHub and by the libraries of Standard Webhooks.
func TestPublishedSignatures(t *testing.T) {
	t.Parallel()
	github := http.Header{
		"X-Hub-Signature-256": {"sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"},
		"X-Github-Delivery":   {"1"}, "X-Github-Event": {"greeting"},
	}
	e, err := samples[0].inbox(t, "It's a Secret to Everybody").Event(github, []byte("Hello, World!"), time.Now())
	require.NoError(t, err)
	require.JSONEq(t, `{"signed_body": "SGVsbG8sIFdvcmxkIQ=="}`, string(e.Payload))

	standard := http.Header{
		"Webhook-Id": {"msg_p5jXN8AQM9LWM0D4loKWxJek"}, "Webhook-Timestamp": {"1614265330"},
		"Webhook-Signature": {"v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="},
	}
	svix := http.Header{"Svix-Id": standard["Webhook-Id"], "Svix-Timestamp": standard["Webhook-Timestamp"], "Svix-Signature": standard["Webhook-Signature"]}
	for _, h := range []http.Header{standard, svix} {
		e, err := samples[2].inbox(t, samples[2].secret).Event(h, []byte(`{"test": 2432232314}`), time.Unix(1614265330, 0))
		require.NoError(t, err)
		require.Equal(t, "hooks", e.Topic, "there is no type")
		require.Equal(t, "msg_p5jXN8AQM9LWM0D4loKWxJek", e.EventID)
	}
}

// The libraries of Standard Webhooks accept these signatures, and so does an inbox. While a secret
// is replaced, either of the two is sufficient.
func TestSigner(t *testing.T) {
	t.Parallel()
	const old, body = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", `{"test": 2432232314}`
	now := time.Unix(1614265330, 0)
	s, err := inbox.NewSigner(samples[2].inbox(t, old+"\nwhsec_b3RoZXI=").SecretFile)
	require.NoError(t, err)
	h := make(http.Header)
	s.Sign(h, "msg_p5jXN8AQM9LWM0D4loKWxJek", now, []byte(body))
	require.Regexp(t, `^v1,g0hM9SsE\+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE= v1,`, h.Get("Webhook-Signature"))
	for _, secret := range []string{old, "whsec_b3RoZXI="} {
		_, err := samples[2].inbox(t, secret).Event(h, []byte(body), now)
		require.NoError(t, err)
	}
	_, err = inbox.NewSigner("/nowhere")
	require.ErrorContains(t, err, "the secret's file cannot be read")
	unsigned := make(http.Header)
	new(inbox.Signer).Sign(unsigned, "1", now, nil)
	require.Equal(t, http.Header{"Webhook-Id": {"1"}, "Webhook-Timestamp": {"1614265330"}}, unsigned)
}

// Services show the same secret in several forms.
func TestFormsOfASecret(t *testing.T) {
	t.Parallel()
	s := samples[2]
	h, body := s.read(t)
	for _, secret := range []string{"MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "v1,whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", " whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw \n"} {
		_, err := s.inbox(t, secret).Event(h, body, time.Unix(s.signed, 0))
		require.NoError(t, err, secret)
	}
	for _, secret := range []string{"whsec_-_-_-w==", "whsec_+/+/+w", "whsec_+/+/+w=="} {
		require.NoError(t, s.inbox(t, secret).Check(), secret)
	}
}

// If a webhook is rejected, its sender retries it for days with the same body.
func TestEachSignedBodyIsKept(t *testing.T) {
	t.Parallel()
	s := samples[1]
	box := s.inbox(t, s.secret)
	now := time.Unix(s.signed, 0)
	for body, want := range map[string][2]string{
		`{"id":"evt_1","type":"paid","name":"\ud83d"}`:        {"hooks.paid", "evt_1"},
		`{"id":"evt_1","type":"paid","a":1,"a":2}`:            {"hooks.paid", "evt_1"},
		"{\"id\":\"evt_1\",\"type\":\"paid\",\"a\":\"\xff\"}": {"hooks.paid", "evt_1"},
		`{"id":"evt_\ud83d","type":"\ud83d"}`:                 {"hooks", "sha256:"},
		`[1]`:                                                 {"hooks", "sha256:"},
		``:                                                    {"hooks", "sha256:e3b0c44298fc1c14"},
	} {
		mac := hmac.New(sha256.New, []byte(s.secret))
		mac.Write(fmt.Appendf(nil, "%d.%s", s.signed, body))
		e, err := box.Event(http.Header{"Stripe-Signature": {fmt.Sprintf("t=%d,v1=%x", s.signed, mac.Sum(nil))}}, []byte(body), now)
		require.NoError(t, err, body)
		require.Equal(t, want[0], e.Topic, body)
		require.Contains(t, e.EventID, want[1], body)
		var kept inbox.SignedBody
		require.NoError(t, json.Unmarshal(e.Payload, &kept))
		require.Equal(t, body, string(kept.Body))
	}
}

// While a secret is replaced, both are accepted. The file is read for each webhook.
func TestSecretsCanBeReplaced(t *testing.T) {
	t.Parallel()
	for _, s := range samples {
		box := s.inbox(t, "whsec_b3RoZXI=\n"+s.secret+"\n")
		h, body := s.read(t)
		_, err := box.Event(h, body, time.Unix(s.signed, 0))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(box.SecretFile, []byte("whsec_b3RoZXI="), 0o600))
		_, err = box.Event(h, body, time.Unix(s.signed, 0))
		require.ErrorIs(t, err, inbox.ErrSignature)
		require.NoError(t, os.Remove(box.SecretFile))
		_, err = box.Event(h, body, time.Unix(s.signed, 0))
		require.ErrorIs(t, err, os.ErrNotExist)
	}
}

func TestBadInboxes(t *testing.T) {
	t.Parallel()
	good := *samples[0].inbox(t, "secret")
	file := func(text string) string { return samples[0].inbox(t, text).SecretFile }
	for says, change := range map[string]func(*inbox.Inbox){
		`name "": must be`:                              func(i *inbox.Inbox) { i.Name = "" },
		`name "a/b": must be`:                           func(i *inbox.Inbox) { i.Name = "a/b" },
		`name "..": must be`:                            func(i *inbox.Inbox) { i.Name = ".." },
		`must be 1 to 64 of`:                            func(i *inbox.Inbox) { i.Name = strings.Repeat("a", 65) },
		`scheme "": must be github, stripe or st`:       func(i *inbox.Inbox) { i.Scheme = "" },
		`topic "": must be`:                             func(i *inbox.Inbox) { i.Topic = "" },
		`topic "a\n": must be`:                          func(i *inbox.Inbox) { i.Topic = "a\n" },
		`secret-file "": must be`:                       func(i *inbox.Inbox) { i.SecretFile = "" },
		`secret-file: the secret's file cannot be read`: func(i *inbox.Inbox) { i.SecretFile = "/nowhere" },
		`has 0 lines`:                                   func(i *inbox.Inbox) { i.SecretFile = file("\n\n") },
		`has 3 lines`:                                   func(i *inbox.Inbox) { i.SecretFile = file("a\nb\nc") },
		`line 2: must be whsec_ and base64`: func(i *inbox.Inbox) {
			i.Scheme, i.SecretFile = inbox.Standard, file("whsec_b3RoZXI=\nwhsec_topsecret")
		},
	} {
		box := good
		require.NoError(t, box.Check())
		change(&box)
		err := box.Check()
		require.ErrorContains(t, err, says)
		require.NotContains(t, err.Error(), "topsecret")
	}
}

func TestTheManualsRemedyForASenderThatDoesNotDecodeItsSecret(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/webhooks.md")
	require.NoError(t, err)
	command := regexp.MustCompile("`(printf [^`]*base64[^`]*)`").FindSubmatch(page)
	require.NotNil(t, command)
	secret := "whsec_" + strings.Repeat("MfKQ", 16)
	encoded, err := exec.CommandContext(t.Context(), "sh", "-c", "SECRET="+secret+"; "+string(command[1])).Output()
	require.NoError(t, err)
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte("1.1614265330.{}"))
	h := http.Header{"Webhook-Id": {"1"}, "Webhook-Timestamp": {"1614265330"}}
	h.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	_, err = samples[2].inbox(t, string(encoded)).Event(h, []byte("{}"), time.Unix(1614265330, 0))
	require.NoError(t, err)
}

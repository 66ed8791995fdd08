package scenarios

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const webhookSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

// webhookSenders create a sender's n-th webhook: its headers and its body. Like the real senders,
// they create a new signature for each attempt.
var webhookSenders = map[string]func(n int) (http.Header, string){
	"github": func(n int) (http.Header, string) {
		body := fmt.Sprintf(`{"ref":"refs/heads/main","number":%d}`, n)
		return http.Header{
			"X-Github-Event": {"push"}, "X-Github-Delivery": {fmt.Sprint("delivery-", n)},
			"X-Hub-Signature-256": {"sha256=" + hex.EncodeToString(macOf(webhookSecret, body))},
		}, body
	},
	"stripe": func(n int) (http.Header, string) {
		body := fmt.Sprintf("{\n  \"id\": \"evt_%d\",\n  \"type\": \"invoice.paid\"\n}", n)
		now := time.Now().Unix()
		mac := macOf(webhookSecret, fmt.Sprintf("%d.%s", now, body))
		return http.Header{"Stripe-Signature": {fmt.Sprintf("t=%d,v1=%x", now, mac)}}, body
	},
	"standard": func(n int) (http.Header, string) {
		id, now, body := fmt.Sprint("msg_", n), fmt.Sprint(time.Now().Unix()), `{"type":"contact.created"}`
		key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(webhookSecret, "whsec_"))
		if err != nil {
			panic(err)
		}
		mac := base64.StdEncoding.EncodeToString(macOf(string(key), id+"."+now+"."+body))
		return http.Header{"Webhook-Id": {id}, "Webhook-Timestamp": {now}, "Webhook-Signature": {"v1," + mac}}, body
	},
}

func macOf(key, text string) []byte {
	h := hmac.New(sha256.New, []byte(key))
	h.Write([]byte(text))
	return h.Sum(nil)
}

// inboxes returns the path of a configuration file with an inbox for each sender.
func inboxes(t *testing.T) string {
	t.Helper()
	secret, config := filepath.Join(t.TempDir(), "secret"), filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(secret, []byte(webhookSecret+"\n"), 0o600))
	var text strings.Builder
	for sender := range webhookSenders {
		_, _ = fmt.Fprintf(&text, "[inbox.%[1]s]\nscheme = %[1]q\nsecret-file = %q\ntopic = \"hooks\"\n", sender, secret)
	}
	require.NoError(t, os.WriteFile(config, []byte(text.String()), 0o600))
	return config
}

// deliver sends a webhook until the response is 200.
func deliver(ctx context.Context, url string, webhook func() (http.Header, string)) error {
	for {
		header, body := webhook()
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
		if err != nil {
			return err
		}
		r.Header = header
		r.Header.Set("Content-Type", "application/json")
		if res, err := http.DefaultClient.Do(r); err == nil {
			_ = res.Body.Close()
			switch {
			case res.StatusCode == http.StatusOK:
				return nil
			case res.StatusCode < http.StatusInternalServerError && res.StatusCode != http.StatusTooManyRequests:
				return fmt.Errorf("%s: %s", url, res.Status)
			}
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

package httpapi_test

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/access"
)

// timedLog is a log whose other nodes have another time than this machine.
type timedLog struct {
	*fakeLog
	now    time.Time
	isSure bool
}

func (l timedLog) Now() (now time.Time, isSure bool) { return l.now, l.isSure }

// Shippers drop their records after a 401.
func TestAClockThatIsAheadEndsNoToken(t *testing.T) {
	t.Parallel()
	expires := time.Now().Add(-24 * time.Hour)
	before := expires.Add(-time.Hour)
	id, value, token, err := access.New(access.Settings{Name: "shop", Can: []access.Right{access.Publish}, Expires: expires}, before)
	require.NoError(t, err)
	for log, want := range map[timedLog]int{
		{new(fakeLog), time.Now(), true}:  http.StatusUnauthorized,
		{new(fakeLog), time.Now(), false}: http.StatusServiceUnavailable,
		{new(fakeLog), before, true}:      http.StatusServiceUnavailable,
	} {
		addr, _, trusted := secured(t, log, func(c *httpapi.Config) {
			_, err := c.Access.Tokens.Put(t.Context(), id, value)
			require.NoError(t, err)
		})
		res, text := request(t, trusted, "POST", "https://"+addr+"/publish", token, "")
		require.Equal(t, want, res.StatusCode, text)
		require.Contains(t, text, "expired on")
	}
}

func TestAClockThatIsAheadEndsNoTokenDuringARequest(t *testing.T) {
	t.Parallel()
	for path, text := range map[string]string{"/publish": good, "/tokens": `{"name":"x","can":["read"]}`} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			right, expires := time.Now().Add(-time.Hour), time.Now().Add(2*time.Second).Truncate(time.Second)
			id, value, token, err := access.New(access.Settings{Name: "shop", Can: []access.Right{access.Admin}, Expires: expires}, right)
			require.NoError(t, err)
			addr, lines, trusted := secured(t, timedLog{new(fakeLog), right, true}, func(c *httpapi.Config) {
				_, err := c.Access.Tokens.Put(t.Context(), id, value)
				require.NoError(t, err)
			})
			body, client := io.Pipe()
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+addr+path, body)
			require.NoError(t, err)
			go func() {
				_, _ = io.WriteString(client, "  ")
				time.Sleep(time.Until(expires))
				_, _ = io.WriteString(client, text)
				_ = client.Close()
			}()
			res := (&tokenServer{T: t, lines: lines, trusted: trusted}).sendAs(r, token, "application/json")
			defer func() { _ = res.Body.Close() }()
			require.Equal(t, http.StatusServiceUnavailable, res.StatusCode)
		})
	}
}

func TestANewTokenLastsByTheTimeThatTheNodesAgreeOn(t *testing.T) {
	t.Parallel()
	agreed := time.Now().Add(48 * time.Hour)
	var tokens httpapi.Tokens
	addr, _, trusted := secured(t, timedLog{new(fakeLog), agreed, true}, func(c *httpapi.Config) { tokens = c.Access.Tokens })
	res, text := request(t, trusted, "POST", "https://"+addr+"/tokens", rootToken, `{"name":"shop","can":["read"]}`)
	require.Equal(t, http.StatusCreated, res.StatusCode, text)
	all, err := tokens.All(t.Context())
	require.NoError(t, err)
	require.WithinDuration(t, agreed, all[0].Created, time.Second)
}

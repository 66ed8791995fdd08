package access

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func settings(change func(*Settings)) Settings {
	s := Settings{Name: "shop", Can: []Right{Publish}, Topics: oncelog.TopicPatterns{"order", "payment.*"}, Expires: time.Now().Add(time.Hour)}
	if change != nil {
		change(&s)
	}
	return s
}

// add creates a token and adds it to the values that a log keeps.
func add(t *testing.T, values map[uint32][]byte, s Settings) (id uint32, text string) {
	t.Helper()
	id, value, text, err := New(s, time.Now())
	require.NoError(t, err)
	require.NotContains(t, string(value), text)
	values[id] = value
	return id, text
}

func TestTokenIsKnownUntilItIsRevoked(t *testing.T) {
	t.Parallel()
	var tokens Tokens
	require.Nil(t, tokens.Grant("x"))
	require.Empty(t, tokens.List())
	values := make(map[uint32][]byte)
	id, text := add(t, values, settings(nil))
	_, other := add(t, values, settings(func(s *Settings) { s.Name = "other" }))
	tokens.Replace(values)
	g := tokens.Grant(text)
	require.Equal(t, "shop", g.Name)
	require.Equal(t, FormatID(id), g.ID)
	require.Len(t, tokens.List(), 2)
	for _, wrong := range []string{"", text[1:], text + "x", strings.ToLower(text), FormatID(id)} {
		require.Nil(t, tokens.Grant(wrong))
	}
	kept := tokens.Grant(other)
	delete(values, id)
	tokens.Replace(values)
	require.Nil(t, tokens.Grant(text))
	require.True(t, g.Ended())
	require.Same(t, kept, tokens.Grant(other), "streams of other tokens go on")
	require.False(t, kept.Ended())
}

func TestTokenExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tokens Tokens
		values := make(map[uint32][]byte)
		_, text := add(t, values, settings(nil))
		tokens.Replace(values)
		g := tokens.Grant(text)
		time.Sleep(time.Hour - time.Second)
		require.NotNil(t, tokens.Grant(text))
		require.False(t, g.Ended())
		time.Sleep(time.Second)
		synctest.Wait()
		require.Nil(t, tokens.Grant(text))
		require.True(t, g.Ended())
		require.Len(t, tokens.List(), 1, "it can still be seen")
	})
}

// A later version could limit a token in a way that this version doesn't know.
func TestTokenOfALaterVersionIsNotKnown(t *testing.T) {
	t.Parallel()
	var tokens Tokens
	values := make(map[uint32][]byte)
	id, text := add(t, values, settings(nil))
	values[id] = append(values[id][:len(values[id])-1], `,"only_from":"10.0.0.0/8"}`...)
	tokens.Replace(values)
	require.Nil(t, tokens.Grant(text))
}

func TestRights(t *testing.T) {
	t.Parallel()
	shop := newGrant(Token{Settings: settings(nil)})
	require.True(t, shop.May(Publish))
	require.False(t, shop.May(Read))
	require.Equal(t, `the token "shop" may publish, not read`, shop.Denial(Read))
	for topic, may := range map[string]bool{
		"order": true, "orders": false, "orde": false, "payment": false, "payment.": true, "payment.card": true, "": false, "payment.*": true,
	} {
		require.Equal(t, may, shop.MayUse(topic), topic)
	}
	all := newGrant(Token{Settings: settings(func(s *Settings) { s.Topics = oncelog.TopicPatterns{"a", "*"} })})
	require.Nil(t, all.Allowed())
	for _, c := range []struct {
		may    bool
		topics oncelog.TopicPatterns
	}{
		{true, oncelog.TopicPatterns{"order", "payment.card", "payment.c*", "payment.*"}},
		{false, oncelog.TopicPatterns{"order", "login"}},
		{false, oncelog.TopicPatterns{"order*"}},
		{false, oncelog.TopicPatterns{"payment*"}},
		{false, oncelog.TopicPatterns{"*"}},
		{false, nil},
	} {
		require.Equal(t, c.may, shop.MayUseAll(c.topics), c.topics)
		require.True(t, all.MayUseAll(c.topics), c.topics)
	}
	for _, r := range Rights {
		require.True(t, NewRoot(t.Context()).May(r))
		require.True(t, NewRoot(t.Context()).MayUse("anything"))
	}
	require.Zero(t, NewRoot(t.Context()).Take(1_000_000))
}

// In the long run, a token can't exceed its rate, however large its batches are.
func TestRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGrant(Token{Settings: settings(func(s *Settings) { s.Rate = 100 })})
		defer g.end()
		require.Zero(t, g.Take(1000), "a large batch is possible")
		wait := g.Take(1)
		require.InDelta(t, 9, wait.Seconds(), 0.1)
		time.Sleep(wait - 100*time.Millisecond)
		require.NotZero(t, g.Take(1))
		time.Sleep(100 * time.Millisecond)
		require.Zero(t, g.Take(1))
		time.Sleep(time.Hour)
		for range 100 {
			require.Zero(t, g.Take(1))
		}
		require.NotZero(t, g.Take(1), "an hour of silence is worth one second")
	})
}

func TestSettingsAreChecked(t *testing.T) {
	t.Parallel()
	good := settings(nil)
	require.NoError(t, good.Check(time.Now()))
	for pointer, spoil := range map[string]func(*Settings){
		"/name":     func(s *Settings) { s.Name = "" },
		"/name ":    func(s *Settings) { s.Name = strings.Repeat("x", MaxNameBytes+1) },
		"/can":      func(s *Settings) { s.Can = nil },
		"/can/0":    func(s *Settings) { s.Can = []Right{"write"} },
		"/can/1":    func(s *Settings) { s.Can = []Right{Read, Read} },
		"/topics":   func(s *Settings) { s.Topics = nil },
		"/topics ":  func(s *Settings) { s.Can, s.Topics = []Right{Define}, oncelog.TopicPatterns{"usage"} },
		"/topics/1": func(s *Settings) { s.Topics = oncelog.TopicPatterns{"*", "a\n*"} },
		"/topics/0": func(s *Settings) { s.Topics = oncelog.TopicPatterns{""} },
		"/rate":     func(s *Settings) { s.Rate = -1 },
		"/expires":  func(s *Settings) { s.Expires = time.Now() },
	} {
		s := settings(spoil)
		var invalid *oncelog.ValidationError
		require.ErrorAs(t, s.Check(time.Now()), &invalid, pointer)
		require.Len(t, invalid.Fields, 1)
		require.Equal(t, strings.TrimSpace(pointer), invalid.Fields[0].Pointer)
	}
}

func TestIDs(t *testing.T) {
	t.Parallel()
	for _, id := range []uint32{0, 1, 1<<32 - 1} {
		got, ok := ParseID(FormatID(id))
		require.True(t, ok)
		require.Equal(t, id, got)
	}
	for _, wrong := range []string{"", "1", "0000000G", "000000001", " 0000001", "+0000001", "ABCDEF01"} {
		_, ok := ParseID(wrong)
		require.False(t, ok, wrong)
	}
	require.Equal(t, "publish, read and consume", join(Rights[:3]))
}

func TestTheNextTokenToExpire(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	values := make(map[uint32][]byte)
	var tokens Tokens
	require.Zero(t, tokens.NextExpiry(now), "there are none")
	for i, days := range []int{-1, 90, 30} {
		_, value, _, err := New(Settings{Name: "t", Can: []Right{Read}, Topics: []string{"*"}, Expires: now.AddDate(0, 0, days)}, now)
		require.NoError(t, err)
		values[uint32(i)] = value
	}
	tokens.Replace(values)
	require.Equal(t, now.AddDate(0, 0, 30), tokens.NextExpiry(now))
	require.Zero(t, tokens.NextExpiry(now.AddDate(1, 0, 0)), "all are over")
}

package tokens

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
)

// fakeCluster has three nodes. The third node is behind by a duration.
type fakeCluster struct {
	part.Funcs
	t       *testing.T
	tokens  map[uint32][]byte
	index   uint64
	behind  time.Duration
	changed time.Time
	failure error
}

func (c *fakeCluster) view(context.Context) (all oncelog.Cluster, _ error) {
	applied := []uint64{c.index, c.index + 1, c.index}
	if time.Since(c.changed) < c.behind {
		applied[2]--
	}
	for i, name := range []string{"n1", "n2", "n3"} {
		all.Nodes = append(all.Nodes, oncelog.Member{Name: name, Status: oncelog.Alive, AppliedIndex: applied[i]})
	}
	return all, nil
}

func (c *fakeCluster) registry() *Registry {
	r := &Registry{Cluster: c}
	c.CatchUpFunc = func(context.Context) error { return c.failure }
	c.AwaitMembersFunc = func(ctx context.Context) []string {
		return part.AwaitMembers(ctx, c, func() uint64 { return c.index }, c.view)
	}
	c.ProposeFunc = func(_ context.Context, operations ...raftfsm.Operation) (uint64, error) {
		require.Len(c.t, operations, 1)
		if len(c.tokens) == 1 && operations[0].Code == raftfsm.PutToken {
			return 0, raftfsm.ErrTooManyTokens
		}
		c.tokens = make(map[uint32][]byte)
		if o := operations[0]; o.Code == raftfsm.PutToken {
			c.tokens[o.Subject] = o.Argument
		}
		c.index++
		c.changed = time.Now()
		r.Replace(c.tokens)
		return 0, nil
	}
	return r
}

func TestAChangeNamesTheNodesThatDoNotKnowIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{t: t, index: 7, behind: time.Second}
		r := c.registry()
		s := access.Settings{Name: "shop", Can: []access.Right{access.Read}, Topics: oncelog.TopicPatterns{"*"}, Expires: time.Now().Add(time.Hour)}
		id, value, text, err := access.New(s, time.Now())
		require.NoError(t, err)

		pending, err := r.Put(t.Context(), id, value)
		require.NoError(t, err)
		require.Empty(t, pending, "a change waits for a node that is behind")
		require.GreaterOrEqual(t, time.Since(c.changed), c.behind)
		require.NotNil(t, r.Grant(text))
		_, err = r.Put(t.Context(), 1, value)
		require.ErrorIs(t, err, oncelog.ErrRefused)
		_, err = r.Put(t.Context(), 1, make([]byte, raftfsm.MaxTokenBytes+1))
		require.ErrorIs(t, err, oncelog.ErrInvalid, "the leader would refuse the command until the time is up")

		c.behind = time.Hour
		_, err = r.Remove(t.Context(), id+1)
		require.ErrorIs(t, err, oncelog.ErrNotFound)
		pending, err = r.Remove(t.Context(), id)
		require.NoError(t, err)
		require.Equal(t, []string{"n3"}, pending)
		require.Equal(t, 3*time.Second, time.Since(c.changed))
		require.Nil(t, r.Grant(text))

		c.failure = errors.New("no quorum")
		_, err = r.All(t.Context())
		require.ErrorIs(t, err, c.failure)
		pending, err = r.Put(t.Context(), id, value)
		require.NoError(t, err, "it is in the log")
		require.Equal(t, []string{"n1", "n2", "n3"}, pending)
	})
}

func TestAnExpiredTokenMakesRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const room = 3
		stored := make(map[uint32][]byte)
		c := &fakeCluster{t: t}
		r := c.registry()
		c.ProposeFunc = func(_ context.Context, operations ...raftfsm.Operation) (uint64, error) {
			next := maps.Clone(stored)
			for _, o := range operations {
				next[o.Subject] = o.Argument
				if o.Code == raftfsm.RemoveToken {
					delete(next, o.Subject)
				}
			}
			if len(next) > room {
				return 0, raftfsm.ErrTooManyTokens
			}
			stored = next
			r.Replace(stored)
			return 0, nil
		}
		put := func(name string, lifetime time.Duration) error {
			s := access.Settings{Name: name, Can: []access.Right{access.Read}, Topics: oncelog.TopicPatterns{"*"}, Expires: time.Now().Add(lifetime)}
			id, value, _, err := access.New(s, time.Now())
			require.NoError(t, err)
			_, err = r.Put(t.Context(), id, value)
			time.Sleep(time.Second)
			return err
		}
		names := func() (all []string) {
			for _, token := range r.List() {
				all = append(all, token.Name)
			}
			return all
		}
		require.NoError(t, errors.Join(put("valid", 9*time.Hour), put("second", 2*time.Hour), put("first", time.Hour)))
		require.ErrorIs(t, put("early", time.Hour), oncelog.ErrRefused)

		time.Sleep(3 * time.Hour)
		require.NoError(t, put("a", time.Hour))
		require.Equal(t, []string{"valid", "second", "a"}, names(), "only the token that expired first goes")
		require.NoError(t, put("b", time.Hour))
		require.ErrorIs(t, put("c", time.Hour), oncelog.ErrRefused)
		require.Equal(t, []string{"valid", "a", "b"}, names())
	})
}

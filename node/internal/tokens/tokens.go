// Package tokens changes the tokens of a cluster through its log, and provides the tokens that this
// node has applied.
package tokens

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
)

// Registry manages the tokens of a cluster. Grant only uses this node's state; the other methods
// need a quorum.
type Registry struct {
	access.Tokens
	Cluster part.Cluster
}

// NewRegistry returns a node's registry, which always has the tokens that the node has applied.
func NewRegistry(g *consensus.Group, c part.Cluster) *Registry {
	r := &Registry{Cluster: c}
	g.FSM.OnTokens(r.Replace)
	return r
}

// All returns all tokens, newest last.
func (r *Registry) All(ctx context.Context) ([]access.Token, error) {
	if err := r.Cluster.CatchUp(ctx); err != nil {
		return nil, err
	}
	return r.List(), nil
}

// Put adds a token. It returns the names of the nodes that haven't applied the change within 3 s.
// If there are too many tokens, it replaces the token that expired first. The error is an
// [oncelog.ErrRefused] if none has expired, and an [oncelog.ErrInvalid] if this token is too long.
func (r *Registry) Put(ctx context.Context, id uint32, value []byte) (pending []string, err error) {
	if len(value) > raftfsm.MaxTokenBytes {
		const detail = "are too long together: use beginnings of names with a * behind them"
		fault := oncelog.FieldError{Pointer: "/topics", Detail: detail}
		return nil, &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "token"}
	}
	put := raftfsm.Operation{Code: raftfsm.PutToken, Subject: id, Argument: value}
	pending, err = r.change(ctx, put)
	if errors.Is(err, raftfsm.ErrTooManyTokens) {
		return r.replaceExpired(ctx, put, err)
	}
	return pending, err
}

// replaceExpired removes only one token, because the others let a node tell a client that its token has expired.
// It returns refusal if there is none to remove.
func (r *Registry) replaceExpired(ctx context.Context, put raftfsm.Operation, refusal error) ([]string, error) {
	all, err := r.All(ctx)
	if err != nil {
		return nil, err
	}
	expired := slices.DeleteFunc(all, func(t access.Token) bool { return t.Expires.After(time.Now()) })
	slices.SortFunc(expired, func(a, b access.Token) int { return a.Expires.Compare(b.Expires) })
	for _, t := range expired {
		id, _ := access.ParseID(t.ID)
		pending, err := r.change(ctx, raftfsm.Operation{Code: raftfsm.RemoveToken, Subject: id}, put)
		if !errors.Is(err, raftfsm.ErrTooManyTokens) { // otherwise, another request has just replaced this token
			return pending, err
		}
	}
	return nil, refusal
}

// Remove revokes a token. It returns the names of the nodes that haven't applied the change within
// 3 s. The error is an [oncelog.ErrNotFound] if the token doesn't exist.
func (r *Registry) Remove(ctx context.Context, id uint32) (pending []string, err error) {
	all, err := r.All(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		if t.ID == access.FormatID(id) {
			return r.change(ctx, raftfsm.Operation{Code: raftfsm.RemoveToken, Subject: id})
		}
	}
	return nil, fmt.Errorf("%w: there is no token %s", oncelog.ErrNotFound, access.FormatID(id))
}

func (r *Registry) change(ctx context.Context, operations ...raftfsm.Operation) ([]string, error) {
	_, err := r.Cluster.Propose(ctx, operations...)
	if errors.Is(err, raftfsm.ErrTooManyTokens) {
		return nil, fmt.Errorf("%w: %w: revoke tokens that nobody uses", oncelog.ErrRefused, err)
	}
	if err != nil {
		return nil, err
	}
	return r.Cluster.AwaitMembers(ctx), nil
}

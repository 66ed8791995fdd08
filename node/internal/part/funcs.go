package part

import (
	"context"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm"
)

// Funcs is a [Cluster] whose methods call the function of the same name. Only the functions that
// are called must be set. It serves tests.
type Funcs struct {
	ProposeFunc      func(context.Context, ...raftfsm.Operation) (uint64, error)
	CatchUpFunc      func(context.Context) error
	AnswersFunc      func() map[uuid.UUID]membership.Answer
	AbsentFunc       func() map[uuid.UUID]oncelog.Member
	MembersFunc      func() map[uuid.UUID]string
	AskMembersFunc   func(context.Context) map[uuid.UUID]membership.Status
	AwaitMembersFunc func(context.Context) []string
}

// Propose implements [Cluster].
func (f *Funcs) Propose(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
	return f.ProposeFunc(ctx, operations...)
}

// CatchUp implements [Cluster].
func (f *Funcs) CatchUp(ctx context.Context) error { return f.CatchUpFunc(ctx) }

// Answers implements [Cluster].
func (f *Funcs) Answers() map[uuid.UUID]membership.Answer { return f.AnswersFunc() }

// Absent implements [Cluster].
func (f *Funcs) Absent() map[uuid.UUID]oncelog.Member { return f.AbsentFunc() }

// Members implements [Roster].
func (f *Funcs) Members() map[uuid.UUID]string { return f.MembersFunc() }

// AskMembers implements [Roster].
func (f *Funcs) AskMembers(ctx context.Context) map[uuid.UUID]membership.Status {
	return f.AskMembersFunc(ctx)
}

// AwaitMembers implements [Cluster].
func (f *Funcs) AwaitMembers(ctx context.Context) []string { return f.AwaitMembersFunc(ctx) }

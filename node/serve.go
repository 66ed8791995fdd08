package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/oncelog/oncelog"
)

// Serve starts a node, calls service, and closes the node after service has returned.
//
// It calls service immediately, so that a replica can respond to health checks while its cluster forms. Call
// [Node.WaitReady] before work that can't wait for the cluster on its own.
//
// The context of service ends with ctx, but the node keeps running, so that service can finish its work. The context
// also ends if the node has failed, or has left its cluster.
//
// If other replicas are stopping too, and need this node for their majority, Serve waits up to 20 s for their
// services. If leaving would end the majority, it also gives running services a second to begin stopping. During a
// rolling restart, it never waits.
//
// On the clients from [Node.Client], a panic in a worker's handler is logged with its stack, and is a failed attempt.
//
// Serve returns the errors of the node and of service, except an error that only says that service was told to stop,
// such as [context.Canceled] or [http.ErrServerClosed].
func Serve(ctx context.Context, config Config, service func(context.Context, *Node) error) (err error) {
	n, err := New(config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(n.Close(), err) }()
	err = n.runService(ctx, service)
	n.awaitOtherServices()
	return err
}

// The phases of a service. Nodes tell them to each other, so their numbers must stay.
const (
	noService = iota
	serviceRunning
	serviceStopping
	serviceDone
)

// runService calls service, and records its phases.
func (n *Node) runService(ctx context.Context, service func(context.Context, *Node) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// A node that has failed closes without waiting for its service, because it may be the leader. The service is
	// only told afterward, or it could still report its work during a crash. Serve's Close also ends this goroutine.
	go func() {
		_ = n.Run(context.WithoutCancel(ctx)) // Close returns the same error.
		cancel(context.Cause(n.running))
	}()
	n.servicePhase.Store(serviceRunning)
	defer n.servicePhase.Store(serviceDone)
	context.AfterFunc(ctx, func() { n.servicePhase.CompareAndSwap(serviceRunning, serviceStopping) })

	err := service(ctx, n)
	if n.isEchoOfStop(ctx, err) {
		return nil
	}
	return err
}

// isEchoOfStop reports whether a service's error only says that its context or its node has ended.
func (n *Node) isEchoOfStop(ctx context.Context, err error) bool {
	if ctx.Err() == nil && n.running.Err() == nil {
		return false
	}
	if parts := joinedIn(err); parts != nil {
		return !slices.ContainsFunc(parts, func(part error) bool { return !n.isEchoOfStop(ctx, part) })
	}
	echoes := []error{ctx.Err(), context.Cause(ctx), context.Cause(n.running), oncelog.ErrClosed, http.ErrServerClosed}
	return slices.ContainsFunc(echoes, func(echo error) bool { return errors.Is(err, echo) })
}

// joinedIn returns the separate errors that [errors.Join] has combined in err, or nil. Only the text tells them from
// a single error that matches several others, such as a canceled request's.
func joinedIn(err error) []error {
	for ; err != nil; err = errors.Unwrap(err) {
		several, ok := err.(interface{ Unwrap() []error })
		if ok && fmt.Sprint(errors.Join(several.Unwrap()...)) == err.Error() {
			return several.Unwrap()
		}
	}
	return nil
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"syscall"

	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/node"
)

// crashSignal crashes a node in this process. It isn't SIGKILL, because Kill promises to reject such a node.
const crashSignal = syscall.SIGABRT

// NewInProcess prepares a cluster whose nodes run in this process. It doesn't start them. You can
// stop and crash these nodes, but neither kill nor pause them. It returns an [os.PathError] if it
// can't use the directory, and an [ErrPortInUse] if it can't use a port.
func NewInProcess(o Options) (*Cluster, error) {
	if o.Pprof || o.Config != "" {
		return nil, fmt.Errorf("%w: only processes serve profiles and read a configuration file, "+
			"and these nodes are none", ErrOptions)
	}
	return newCluster(o, "", o.startInProcess)
}

func (o Options) startInProcess(s launch.Spec) (*nodeRun, error) {
	log, err := openLog(s)
	if err != nil {
		return nil, err
	}
	s.Logger = slog.New(slog.NewTextHandler(log, nil))
	disconnect := func() {}
	if s.Hosts != nil {
		host := s.Hosts(s.Name)
		s.Network = host
		disconnect = host.Kill
	}
	if o.Configure != nil {
		o.Configure(&s.Config)
	}
	if s.Embed == nil {
		s.Embed = startWithoutService
	}
	ctx, stop := context.WithCancel(context.Background())
	n, err := s.Embed(ctx, s.Config)
	if err != nil {
		stop()
		return nil, errors.Join(err, log.Close())
	}
	run := newNodeRun()
	run.signal = func(s syscall.Signal) error {
		switch s {
		case syscall.SIGTERM:
			stop()
		case crashSignal:
			// A crash takes a moment. Nobody must hear from the node during that time.
			disconnect()
			go n.Crash()
		default:
			return fmt.Errorf("a node in this process: %w", errors.ErrUnsupported)
		}
		return nil
	}
	go func() { run.end(errors.Join(n.Wait(), log.Close())) }()
	return run, nil
}

func startWithoutService(ctx context.Context, config node.Config) (launch.Embedded, error) {
	n, err := node.New(config)
	if err != nil {
		return launch.Embedded{}, err
	}
	return launch.Embedded{
		Wait:  func() error { return n.Run(ctx) },
		Crash: func() { _ = n.Crash() }, // Run returns the same error.
	}, nil
}

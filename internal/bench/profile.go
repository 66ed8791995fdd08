package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// profileTime is how long each case is profiled, in whole seconds.
const profileTime = 5 * time.Second

// profile profiles one case after another.
func (b *benchmark) profile(ctx context.Context) error {
	for _, c := range b.cases {
		b.say("profiles of %s", c.Name)
		if err := b.profileCase(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", c.Name, err)
		}
	}
	return nil
}

// profileCase repeats a case until all profiles are complete.
func (b *benchmark) profileCase(ctx context.Context, c Case) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	taken := make(chan error, 1)
	go func() { taken <- b.takeProfiles(ctx, c.Name) }()
	for {
		if _, err := b.measure(ctx, c); err != nil {
			cancel()
			return errors.Join(err, <-taken)
		}
		select {
		case err := <-taken:
			return err
		default:
		}
	}
}

// takeProfiles profiles all nodes, and this process, which generates the load, at the same time.
func (b *benchmark) takeProfiles(ctx context.Context, name string) error {
	failures := make(chan error, len(b.Nodes())+1)
	path := func(of string) string { return filepath.Join(b.options.ProfileDir, name+"."+of+".pprof") }
	for _, n := range b.Nodes() {
		url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", n.Addresses().Pprof, int(profileTime.Seconds()))
		go func() { failures <- writeFile(path(n.Name()), func(w io.Writer) error { return fetch(ctx, w, url) }) }()
	}
	go func() {
		failures <- writeFile(path("load"), func(w io.Writer) error { return profileSelf(ctx, w) })
	}()
	var err error
	for range cap(failures) {
		err = errors.Join(err, <-failures)
	}
	return err
}

// writeFile creates a file and calls write to fill it.
func writeFile(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

func fetch(ctx context.Context, w io.Writer, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, answer.Status)
	}
	_, err = io.Copy(w, answer.Body)
	return err
}

// profileSelf writes a CPU profile of this process.
func profileSelf(ctx context.Context, w io.Writer) error {
	if err := pprof.StartCPUProfile(w); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	if !sleep.For(ctx, profileTime) {
		return ctx.Err()
	}
	return nil
}

package publish

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
)

// settleTime is how long a file must stay unchanged before a last line without a line break counts as complete.
const settleTime = 3 * time.Second

// checkFile reads a regular file before anything is published, and returns its doubts and its first invalid line. Other
// inputs can't be read twice. It returns what to publish, which leaves out anything that is appended after the check
// has begun.
func (p *publication) checkFile(ctx context.Context, input io.Reader, how *eventfile.Options) (io.Reader, error) {
	f, ok := input.(*os.File)
	if !ok {
		return input, nil
	}
	info, err := f.Stat()
	// The files in /proc have contents, but no size.
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return input, err
	}
	start, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	how.IsGrowing = sync.OnceValue(func() bool { return isGrowing(ctx, f, info) })
	progress := console.NewProgressLine(p.Console, false)
	pass := eventfile.FirstPass{
		Partial:  p.keepGoing,
		Progress: func(events int) { progress.ShowChecked(console.Number(events)) },
	}
	size := info.Size() - start
	err = pass.Check(ctx, io.NewSectionReader(f, start, size), how)
	progress.Clear()
	if ctx.Err() != nil {
		return nil, p.stopped()
	}
	p.warn(pass.Warnings)
	if err != nil {
		return nil, p.refuse(err)
	}
	return io.LimitReader(f, size), nil
}

// isGrowing waits until a file is [settleTime] old, and reports whether it has changed. If it can't tell, it returns true.
func isGrowing(ctx context.Context, f *os.File, before os.FileInfo) bool {
	// A file server's clock can be ahead.
	if wait := settleTime - max(0, time.Since(before.ModTime())); wait > 0 {
		select {
		case <-ctx.Done():
			return true
		case <-time.After(wait):
		}
	}
	after, err := f.Stat()
	return err != nil || after.Size() != before.Size() || !after.ModTime().Equal(before.ModTime())
}

// refuse returns the error for an input whose remaining events aren't published, because they couldn't be corrected.
func (p *publication) refuse(err error) error {
	err = p.withKeepGoing(err)
	if p.last == 0 {
		return fmt.Errorf("nothing was published:\n%w", err)
	}
	return fmt.Errorf("stopped after the event on line %d; stored events can't be corrected, "+
		"so if a flag below would change them, use a new topic:\n%w", p.last, err)
}

package publish

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
)

// checkFile reads a regular file before anything is published, and returns its doubts and its first invalid line. Other
// inputs can't be read twice.
func (p *publication) checkFile(ctx context.Context, input io.Reader, how *eventfile.Options) error {
	f, ok := input.(*os.File)
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	start, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	progress := console.NewProgressLine(p.Console, false)
	pass := eventfile.FirstPass{
		Partial:  p.keepGoing,
		Progress: func(events int) { progress.ShowChecked(console.Number(events)) },
	}
	err = pass.Check(ctx, io.NewSectionReader(f, start, info.Size()-start), how)
	progress.Clear()
	switch {
	case ctx.Err() != nil:
		return p.stopped()
	case err == nil:
		return nil
	}
	p.warn(pass.Warnings)
	return p.refuse(err)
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

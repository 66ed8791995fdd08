package archive

import (
	"context"
	"errors"
	"io"

	"github.com/oncelog/oncelog/node/internal/resume"
)

// download takes the place of Get, whose reader could hang or break. It resumes after failures, and writes each
// byte once. During an outage, it gives up after [resume.Patience] without progress.
func (w *watched) download(ctx context.Context, name string, to io.Writer) error {
	var backoff resume.Backoff
	var offset int64
	var unwritten error
	counted := writerFunc(func(p []byte) (n int, _ error) {
		n, unwritten = to.Write(p)
		offset += int64(n)
		backoff = resume.Backoff{}
		return n, unwritten
	})
	for {
		err := w.downloadFrom(ctx, name, offset, counted)
		if err == nil || unwritten != nil || isDamage(err) {
			return err
		}
		if !backoff.Wait(ctx, err) {
			return err
		}
	}
}

// stream lets use read a file while it's being downloaded.
func (w *watched) stream(ctx context.Context, name string, use func(io.Reader) error) error {
	content, to := io.Pipe()
	fetch := startTask(ctx, func(ctx context.Context) error {
		defer func() { _ = to.Close() }()
		return w.download(ctx, name, to)
	})
	hasEnded := false
	err := use(readerFunc(func(p []byte) (int, error) {
		n, err := content.Read(p)
		hasEnded = err != nil
		return n, err
	}))
	_ = content.Close() // ends a write that nobody would read
	fetch.stop()
	if hasEnded && fetch.err != nil { // to the reader, a broken connection looks like a file that is cut off
		return fetch.err
	}
	return err
}

// downloadFrom makes one attempt at the rest of a file.
func (w *watched) downloadFrom(ctx context.Context, name string, offset int64, to io.Writer) error {
	return w.run(ctx, func(c *call) error {
		content, err := w.openAt(c.ctx, name, offset)
		if err != nil {
			return err
		}
		defer func() { _ = content.Close() }()
		_, err = io.Copy(writerFunc(func(p []byte) (n int, err error) {
			write := func() int {
				n, err = to.Write(p)
				return 0
			}
			if abandoned := c.step(write); abandoned != nil {
				return 0, abandoned
			}
			return n, err
		}), content)
		return err
	})
}

func (w *watched) openAt(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	if resumer, ok := w.Place.(resume.Getter); ok {
		return resumer.GetFrom(ctx, name, offset)
	}
	content, err := w.Place.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := resume.Skip(ctx, content, offset); err != nil {
		return nil, errors.Join(err, content.Close())
	}
	return content, nil
}

package httpapi

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/oncelog/oncelog"
)

// progressBytes is how much of a body or a response must be transferred within one StallTimeout.
const progressBytes = 64 << 10

// maxSettingsBytes limits the body of a request without events. The longest useful body reports
// 1,000 failures, and has 1.7 MB if all characters of their reasons are escaped.
const maxSettingsBytes = 2 << 20

// readBody reads a body into in.body and decompresses it. most limits the decompressed size. The
// reservation covers the body and the events that are decoded from it.
func (s *Server) readBody(
	w http.ResponseWriter, r *http.Request, in *requestBuffer, memory *reservation, most int,
) error {
	if r.ContentLength > int64(most) {
		return tooLongBody(most)
	}
	rc := http.NewResponseController(w)
	// The compressed size is limited too, because a compressed body can contain any number of empty
	// frames.
	raw := &progressReader{
		src: io.LimitReader(r.Body, 2*int64(most)), rc: rc, stall: s.cfg.StallTimeout, credit: progressBytes,
	}
	src, release, err := s.decoded(r.Header, raw)
	if err != nil {
		return err
	}
	defer release()
	in.body = in.body[:0]
	if r.ContentLength >= int64(cap(in.body)) {
		// The client could announce any length, so this doesn't reserve much memory.
		in.body = slices.Grow(in.body, int(min(r.ContentLength+1, scratchBytes)))
	}
	if in.body, err = readWhole(in.body, src, memory, most); err != nil {
		return bodyError(err)
	}
	// If the deadline passed while the client waits for its response, net/http would cancel the
	// request.
	_ = rc.SetReadDeadline(time.Time{})
	return nil
}

// readWhole appends all of src to dst, which may then have up to most bytes.
func readWhole(dst []byte, src io.Reader, memory *reservation, most int) ([]byte, error) {
	for {
		if len(dst) == cap(dst) {
			dst = slices.Grow(dst, min(max(len(dst), 4<<10), most+1-len(dst)))
		}
		n, err := src.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		if len(dst) > most {
			return dst, tooLongBody(most)
		}
		// Twice the length, because decoding copies strings and payloads.
		if err := memory.grow(2 * len(dst)); err != nil {
			return dst, err
		}
		if err == io.EOF {
			return dst, nil
		}
		if err != nil {
			return dst, err
		}
	}
}

func tooLongBody(most int) error {
	return fmt.Errorf("a body of more than %d bytes: %w", most, oncelog.ErrTooLarge)
}

// bodyError returns the API's error for a failure to read a body.
func bodyError(err error) error {
	var tooLong *http.MaxBytesError
	switch {
	case errors.Is(err, oncelog.ErrTooLarge), errors.Is(err, oncelog.ErrQueueFull):
		return err
	case errors.As(err, &tooLong):
		return fmt.Errorf("a body of more than %d bytes: %w", tooLong.Limit, oncelog.ErrTooLarge)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errStalled
	}
	return badRequest("cannot read the body: %v", err)
}

// decoded returns a reader that decompresses src according to its Content-Encoding.
func (s *Server) decoded(h http.Header, src io.Reader) (_ io.Reader, release func(), err error) {
	switch encoding := contentEncoding(h); encoding {
	case "":
		return src, func() {}, nil
	case encodeGzip:
		return &lazyReader{open: func() (io.Reader, error) { return gzip.NewReader(src) }}, func() {}, nil
	case encodeZstd:
		z := &zstdReader{memory: reservation{budget: s.memory}, windows: reservation{budget: s.windows}}
		return &lazyReader{open: func() (io.Reader, error) { return z.open(src) }}, z.close, nil
	default:
		return nil, nil, newProblem(http.StatusUnsupportedMediaType, codeEncoding,
			"the content encoding %q is not one of: %s", encoding, anyEncoding)
	}
}

// lazyReader doesn't read from the client before its own first Read, because the first line of a
// stream may arrive long after the request's header.
type lazyReader struct {
	open   func() (io.Reader, error)
	opened io.Reader
}

func (l *lazyReader) Read(p []byte) (int, error) {
	if l.opened == nil {
		r, err := l.open()
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // an empty body isn't valid compressed data
		}
		if err != nil {
			return 0, err
		}
		l.opened = r
	}
	return l.opened.Read(p)
}

// zstdWindow is the largest window that a zstd frame may use. RFC 8878 recommends that decoders
// support 8 MiB.
const zstdWindow = 8 << 20

// zstdReader allocates its window when the first byte arrives. All windows together may use half of
// the memory for bodies, because a client needs only a few bytes to make the server allocate a
// window.
type zstdReader struct {
	memory, windows reservation
	*zstd.Decoder
}

func (z *zstdReader) open(src io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(src)
	if _, err := buffered.Peek(1); err != nil {
		return nil, err
	}
	if err := z.windows.grow(zstdWindow); err != nil {
		return nil, err
	}
	if err := z.memory.grow(zstdWindow); err != nil {
		return nil, err
	}
	var err error
	z.Decoder, err = zstd.NewReader(buffered,
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(zstdWindow))
	return z, err
}

func (z *zstdReader) close() {
	if z.Decoder != nil {
		z.Decoder.Close()
	}
	z.windows.release()
	z.memory.release()
}

// drain reads and drops the rest of the body of a request that failed. If the server closed the
// connection with unread data, TCP would reset it, and the client might not see the response. drain
// doesn't read a body that is far too long, nor one for which the client waits for "100 Continue".
func (s *Server) drain(w http.ResponseWriter, r *http.Request) {
	const most = 2 * oncelog.MaxBodyBytes
	if r.ContentLength == 0 || r.ContentLength > most ||
		r.Header.Get("Expect") != "" || w.Header().Get("Connection") == "close" {
		return
	}
	rest := &progressReader{src: r.Body, rc: http.NewResponseController(w), stall: s.cfg.StallTimeout}
	_, _ = io.CopyN(io.Discard, rest, most)
}

// progressReader extends the read deadline after every progressBytes.
type progressReader struct {
	src    io.Reader
	rc     *http.ResponseController
	stall  time.Duration
	credit int
}

func (p *progressReader) Read(b []byte) (int, error) {
	if p.credit <= 0 {
		extendRead(p.rc, p.stall)
		p.credit = progressBytes
	}
	n, err := p.src.Read(b)
	p.credit -= n
	return n, err
}

package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxLayers limits how often an input may be compressed. A gzip file can contain itself.
const maxLayers = 8

// These signatures begin a file.
const (
	gzipMagic   = "\x1f\x8b"
	zstdMagic   = "\x28\xb5\x2f\xfd"
	utf32Little = "\xff\xfe\x00\x00"
	utf32Big    = "\x00\x00\xfe\xff"
)

// NewReader returns the text in a source, which may be compressed with gzip or zstd. A byte order mark selects UTF-8 or
// UTF-16, and is removed. Without a mark, fallback converts the text to UTF-8. NewReader only waits for the first bytes
// of the source, so it works for a pipe that stays open.
func NewReader(source io.Reader, fallback transform.Transformer) (io.Reader, error) {
	for range maxLayers + 1 {
		head, whole, err := sniff(source)
		if err != nil {
			return nil, err
		}
		switch begins := func(prefix string) bool { return strings.HasPrefix(head, prefix) }; {
		case begins(gzipMagic):
			plain, err := gzip.NewReader(whole)
			if err != nil {
				return nil, compressionError("gzip", err)
			}
			plain.Multistream(false)
			source = decompressor{&gzipMembers{plain: plain, source: whole}, "gzip"}
		case begins(zstdMagic):
			plain, err := zstd.NewReader(whole, zstd.WithDecoderConcurrency(1))
			if err != nil {
				return nil, compressionError("zstd", err)
			}
			source = decompressor{plain, "zstd"}
		case begins(utf32Little), begins(utf32Big):
			return nil, errors.New("the input is UTF-32; save it as UTF-8")
		default:
			return transform.NewReader(whole, unicode.BOMOverride(fallback)), nil
		}
	}
	return nil, fmt.Errorf("the input is compressed more than %d times; decompress it first", maxLayers)
}

// IsCompressed reports whether [NewReader] would decompress data.
func IsCompressed(data []byte) bool {
	return bytes.HasPrefix(data, []byte(gzipMagic)) || bytes.HasPrefix(data, []byte(zstdMagic))
}

// sniff returns the bytes that show how a source is encoded, and a reader of the whole source.
func sniff(source io.Reader) (head string, whole *bufio.Reader, err error) {
	buffered := bufio.NewReader(source)
	// A line can be short, and the next one may take hours. So wait for more only if two bytes begin a longer signature.
	first, err := buffered.Peek(2)
	if two := string(first); two == zstdMagic[:2] || two == utf32Little[:2] || two == utf32Big[:2] {
		first, err = buffered.Peek(4)
	}
	if errors.Is(err, io.EOF) {
		// Another read from a terminal would wait for more.
		return string(first), bufio.NewReader(bytes.NewReader(first)), nil
	}
	return string(first), buffered, err
}

// gzipMembers reads gzip files that were joined. Package gzip can do that too, but it holds back the end
// of one file until the next one begins, which in a pipe may take hours.
type gzipMembers struct {
	plain  *gzip.Reader
	source *bufio.Reader
	// ended is set between two members.
	ended bool
}

// Read implements [io.Reader].
func (g *gzipMembers) Read(p []byte) (int, error) {
	for {
		if g.ended {
			if err := g.plain.Reset(g.source); err != nil {
				return 0, err
			}
			g.plain.Multistream(false)
		}
		n, err := g.plain.Read(p)
		g.ended = errors.Is(err, io.EOF)
		if !g.ended {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
	}
}

// decompressor explains the errors of a reader that decompresses.
type decompressor struct {
	plain  io.Reader
	format string
}

// Read implements [io.Reader].
func (d decompressor) Read(p []byte) (int, error) {
	n, err := d.plain.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = compressionError(d.format, err)
	}
	return n, err
}

func compressionError(format string, err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the %s data is truncated; try again with a complete copy of the file", format)
	}
	return fmt.Errorf("the %s data can't be read: %w; if the file is corrupted, earlier lines may be wrong too",
		format, err)
}

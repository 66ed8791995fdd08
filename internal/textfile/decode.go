package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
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

// Reader reads a text in UTF-8. It keeps byte order marks and line endings.
type Reader struct {
	io.Reader
	// WasUTF16 is set if the source is in UTF-16. Half a character then becomes the byte 0xff.
	WasUTF16 bool
}

// NewReader returns the text in a source, which may be compressed with gzip or zstd, and may be in
// UTF-16. It only waits for the first bytes of the source, so it works for a pipe that stays open.
func NewReader(source io.Reader) (*Reader, error) {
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
		case begins("\x00\x00"): // not UTF-16, but a log file that was truncated while it was open
			return &Reader{Reader: whole}, nil
		case begins("\xfe\xff"), begins("\x00"):
			return &Reader{transform.NewReader(whole, fromUTF16{order: binary.BigEndian}), true}, nil
		case begins("\xff\xfe"), len(head) > 1 && head[1] == 0:
			return &Reader{transform.NewReader(whole, fromUTF16{order: binary.LittleEndian}), true}, nil
		default:
			return &Reader{Reader: whole}, nil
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
	// A line can be as short as two bytes, and the next one may take hours. So wait for more only if
	// these two begin a longer signature.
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

// fromUTF16 converts UTF-16 to UTF-8. Half a character becomes an invalid byte, so that its line is
// rejected. The decoder of x/text would write U+FFFD, which the text itself may contain.
type fromUTF16 struct {
	transform.NopResetter
	order binary.ByteOrder
}

// Transform implements [transform.Transformer].
func (u fromUTF16) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for read < len(src) {
		rest := src[read:]
		r, size := u.first(rest)
		switch {
		case r < 0 && len(rest) < 4 && !atEOF: // the other half may follow
			return written, read, transform.ErrShortSrc
		case len(dst)-written < utf8.UTFMax:
			return written, read, transform.ErrShortDst
		case r < 0:
			dst[written] = 0xff
			written++
		default:
			written += utf8.EncodeRune(dst[written:], r)
		}
		read += size
	}
	return written, read, nil
}

// first returns the first character in src and its size. Half a character is -1.
func (u fromUTF16) first(src []byte) (r rune, size int) {
	if len(src) < 2 {
		return -1, 1
	}
	r = rune(u.order.Uint16(src))
	if !utf16.IsSurrogate(r) {
		return r, 2
	}
	if len(src) >= 4 {
		r = utf16.DecodeRune(r, rune(u.order.Uint16(src[2:])))
		if r != utf8.RuneError {
			return r, 4
		}
	}
	return -1, 2
}

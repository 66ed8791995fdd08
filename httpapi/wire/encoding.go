package wire

import "bytes"

// otherEncoding describes a text whose first bytes show that it isn't UTF-8, and otherwise returns "". JSON starts
// with an ASCII character, so the zeros around it reveal an encoding even without a byte order mark.
func otherEncoding(text []byte) string {
	if len(text) < 4 {
		return ""
	}
	begins := func(mark string) bool { return bytes.HasPrefix(text, []byte(mark)) }
	zeros := bytes.Count(text[:4], []byte{0})
	switch {
	case begins("\x1f\x8b"):
		return "gzip (send Content-Encoding: gzip)"
	case begins("\x28\xb5\x2f\xfd"):
		return "zstd (send Content-Encoding: zstd)"
	case begins("\xff\xfe\x00\x00"), begins("\x00\x00\xfe\xff"), zeros == 3:
		return "UTF-32 (convert it to UTF-8)"
	case begins("\xff\xfe"), begins("\xfe\xff"), zeros == 2 && text[0] != text[1]:
		return "UTF-16 (convert it to UTF-8)"
	}
	return ""
}

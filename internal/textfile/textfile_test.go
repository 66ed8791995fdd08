package textfile

import (
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func gzipped(t *testing.T, text string) string {
	t.Helper()
	var b strings.Builder
	w := gzip.NewWriter(&b)
	_, err := w.Write([]byte(text))
	require.NoError(t, errors.Join(err, w.Close()))
	return b.String()
}

func TestTheLimitAppliesToTheText(t *testing.T) {
	t.Parallel()
	text, err := ReadAll(strings.NewReader("\ufeffabc"), 3)
	require.NoError(t, err)
	require.Equal(t, "abc", string(text))
	text, err = ReadAll(strings.NewReader(""), 3)
	require.NoError(t, err)
	require.NotNil(t, text)
	for _, data := range []string{"abcd", "\ufeff\ufeff\ufeffabc", gzipped(t, strings.Repeat("a", 1e5))} {
		_, err := ReadAll(strings.NewReader(data), 3)
		require.ErrorIs(t, err, ErrTooLarge)
	}
}

func TestRead(t *testing.T) {
	t.Parallel()
	for name, data := range map[string]string{
		"plain":                 "größe\r\n",
		"UTF-8 with a mark":     "\xef\xbb\xbfgröße\r\n",
		"UTF-16, little endian": "\xff\xfeg\x00r\x00\xf6\x00\xdf\x00e\x00\r\x00\n\x00",
		"two marks":             "\ufeff\ufeffgröße\r\n",
		"a doubled CR":          "größe\r\r\n",
		"joined gzip files":     gzipped(t, "grö") + gzipped(t, "") + gzipped(t, "ße\r\n"),
		"UTF-16, big endian":    "\xfe\xff\x00g\x00r\x00\xf6\x00\xdf\x00e\x00\r\x00\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "file")
			require.NoError(t, os.WriteFile(file, []byte(data), 0o600))
			text, err := Read(file)
			require.NoError(t, err)
			require.Equal(t, "größe\r\n", string(text))
		})
	}
	_, err := ReadAll(strings.NewReader("g\x00r\x00"), 100)
	require.ErrorContains(t, err, "UTF-16 without a byte order mark; save it as UTF-8")
	_, err = Read(filepath.Join(t.TempDir(), "none"))
	require.ErrorIs(t, err, os.ErrNotExist)
}

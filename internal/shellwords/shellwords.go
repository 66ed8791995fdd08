// Package shellwords quotes commands that people copy into a shell.
package shellwords

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w./:,=@%+-]+$`)

// Quote quotes a word for a shell, if necessary.
func Quote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// Join quotes the words of a command and joins them with spaces.
func Join(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Quote(word)
	}
	return strings.Join(quoted, " ")
}

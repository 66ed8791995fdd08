package cli

import (
	"regexp"
	"strings"
)

// hiddenPassword stands for a password, as in [url.URL.Redacted].
const hiddenPassword = "xxxxx"

// RedactURL hides the password in a URL. Unlike [url.URL.Redacted], it also works if the URL has no
// scheme or is invalid, which is when messages quote it.
func RedactURL(text string) string {
	at := strings.LastIndex(text, "@")
	if at < 0 {
		return text
	}
	start := len(urlScheme.FindString(text))
	// A user without a password is usually a token, so that is hidden instead.
	start += strings.Index(text[start:at], ":") + 1
	return text[:start] + hiddenPassword + text[at:]
}

var (
	urlScheme   = regexp.MustCompile(`^[A-Za-z][\w+.-]*://`)
	urlWithUser = regexp.MustCompile(`[A-Za-z][\w+.-]*://\S*@`)
)

// RedactText hides the passwords of the URLs in a message that quotes the command line.
func RedactText(text string) string { return urlWithUser.ReplaceAllStringFunc(text, RedactURL) }

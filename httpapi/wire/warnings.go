package wire

import (
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/english"
)

// WarningsHeader has the warnings about a request's query, as a JSON array in ASCII. A response without
// warnings lacks it.
const WarningsHeader = "Oncelog-Warnings"

// By default, nginx fails a response whose headers together exceed 4 KiB.
const (
	warningsHeaderBytes = 2000
	shortenedRunes      = 100
)

// SetWarnings sets [WarningsHeader] to as many of the warnings as fit, which is at least the first.
func SetWarnings(h http.Header, warnings []oncelog.Warning) {
	var fitting []oncelog.Warning
	for _, w := range warnings {
		if len(asciiJSON(w)) > warningsHeaderBytes/2 {
			w.Value = shorten(w.Value, shortenedRunes/2)
			w.Detail = shorten(w.Detail, shortenedRunes)
		}
		fitting = append(fitting, w)
		text := asciiJSON(fitting)
		if len(text) > warningsHeaderBytes && len(fitting) > 1 {
			return
		}
		h.Set(WarningsHeader, text)
	}
}

func shorten(text string, most int) string {
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return text
}

// WarningsOf returns the warnings in the header of a response.
func WarningsOf(h http.Header) (warnings []oncelog.Warning) {
	if text := h.Get(WarningsHeader); text != "" {
		warnings, _ = Decode[[]oncelog.Warning]([]byte(text)) // a garbled warning isn't worth failing a read
	}
	return warnings
}

// RemovedWarning returns the warning for totals that may lack some of count removed events.
func RemovedWarning(count uint64) oncelog.Warning {
	detail := "retention has removed " + english.Count(count, "event") + " of these topics; totals may lack them"
	return oncelog.Warning{Code: oncelog.WarnRemoved, Detail: detail}
}

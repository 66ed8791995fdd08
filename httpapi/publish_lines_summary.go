package httpapi

import (
	"bytes"
	"fmt"
	"net/http"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// preferSummary is the preference that asks for a [lineSummary].
const preferSummary = "return=summary"

// A summary lists rejected lines until it has reached one of these limits.
const (
	maxRejectedLines = 100
	maxRejectedBytes = 64 << 10
)

// lineSummary is the [lineResponse] that counts the results, and is sent after the body. So it needs little
// memory for any number of lines, and its status can tell whether the node has handled all of them.
type lineSummary struct {
	Received   int `json:"received"`
	Stored     int `json:"stored"`
	Duplicates int `json:"duplicates"`
	Conflicts  int `json:"conflicts"`
	Refused    int `json:"refused"`
	Invalid    int `json:"invalid"`
	// Rejected has the results of the first lines that are invalid, refused or in conflict.
	Rejected []jsontext.Value `json:"rejected"`
	// Line is the first line without a result, and Problem the reason, if the node has stopped early.
	Line    int            `json:"line,omitzero"`
	Problem jsontext.Value `json:",embed"`

	stream        *lineStream
	w             http.ResponseWriter
	rejectedBytes int
}

func (s *lineSummary) add(results []lineResult, receipts []oncelog.Receipt) error {
	s.Received += len(results)
	for _, result := range results {
		if result.errors == nil {
			s.addReceipt(result.line, &receipts[0])
			receipts = receipts[1:]
			continue
		}
		s.Invalid++
		if s.hasSpace() {
			s.list(wire.AppendInvalidLine(nil, result.line, result.errors))
		}
	}
	return nil
}

func (s *lineSummary) addReceipt(line int, r *oncelog.Receipt) {
	switch r.Status {
	case oncelog.Stored:
		s.Stored++
	case oncelog.Refused:
		s.Refused++
	default:
		s.Duplicates++
	}
	if r.Conflict {
		s.Conflicts++
	}
	if (r.Status == oncelog.Refused || r.Conflict) && s.hasSpace() {
		members := bytes.TrimSuffix(wire.AppendReceipt(nil, r), []byte("}"))
		s.list(fmt.Appendf(members, `,"line":%d}`, line))
	}
}

func (s *lineSummary) hasSpace() bool {
	return len(s.Rejected) < maxRejectedLines && s.rejectedBytes < maxRejectedBytes
}

func (s *lineSummary) list(result []byte) {
	s.Rejected = append(s.Rejected, result)
	s.rejectedBytes += len(result)
}

func (s *lineSummary) beginEarly() {}

func (s *lineSummary) finish(err error) error {
	st := s.stream
	switch {
	case err == nil && s.Invalid+s.Refused+s.Conflicts > 0:
		return s.send(http.StatusUnprocessableEntity, jsonType)
	case err == nil:
		return s.send(http.StatusOK, jsonType)
	}
	st.abandonBody(s.w)
	st.server.noteFailure(st.request, err)
	p := st.server.report(st.request, err)
	if st.accepted {
		p.Outcome = wire.OutcomeUnknown // any other outcome would claim that the request has changed nothing
	}
	st.server.prepareFailure(s.w, st.request, &p, err)
	s.Line = st.answered + 1
	s.Problem = wire.AppendProblem(nil, &p)
	return s.send(p.Status, problemType)
}

func (s *lineSummary) send(status int, contentType []string) error {
	body, err := json.Marshal(s, jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return err
	}
	s.w.Header()["Preference-Applied"] = []string{preferSummary}
	s.stream.server.write(s.w, status, contentType, body)
	return nil
}

package clustertest

import (
	"net/http"
	"sync/atomic"

	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/lostreply"
)

// front stands between the clients and the API of all nodes.
type front struct {
	// readOnly is set when the test has ended.
	readOnly atomic.Bool
	losses   lostreply.Losses
}

func (f *front) wrap(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.readOnly.Load() && r.Method != http.MethodGet {
			writeProblem(w, wire.Problem{
				Status: http.StatusServiceUnavailable, Code: wire.CodeClosed, Outcome: wire.OutcomeNotApplied,
				Detail: "the test has ended",
			})
			return
		}
		f.losses.Serve(w, r, api, lostreply.Rules{AgentPrefix: "oncelog-client"})
	})
}

func writeProblem(w http.ResponseWriter, p wire.Problem) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_, _ = w.Write(wire.AppendProblem(nil, &p))
}

// losesReply reports whether a reply is still to be lost.
func (f *front) losesReply() bool { return len(f.losses.Pending()) > 0 }

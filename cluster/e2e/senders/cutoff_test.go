package senders

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// These files look like live streams, so their results start early, and the proxy then forwards nothing more.
func TestAnUploadThatIsCutOffFails(t *testing.T) {
	for _, s := range []sender{
		{name: "within a line", via: plainNginx, body: fewLines, pace: slowNetwork},
		{name: "between lines", via: plainNginx, body: fewLines, pace: bursts},
		{name: "with a length", via: plainNginx, body: fewLines, pace: waitsMidLine, length: true},
		{name: "between lines", via: plainCaddy, body: fewLines, pace: bursts},
	} {
		t.Run(s.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := new(countingLog)
				conn, token := s.serve(t, log)
				o := s.post(t, modelOf(t, s.via, conn), "http://localhost", token, "t")
				require.Less(t, o.confirmed, s.body.lines)
				require.EqualValues(t, log.stored.Load(), o.confirmed)
				require.Contains(t, o.lastResult, `"status":"error"`)
				require.ErrorIs(t, o.err, io.ErrUnexpectedEOF)
			})
		})
	}
}

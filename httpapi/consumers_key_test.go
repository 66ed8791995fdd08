package httpapi_test

import (
	"context"
	"iter"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// searchedLog counts the searches for disputes.
type searchedLog struct {
	*fakeLog
	searches int
}

// Review only knows the field customer.
func (*searchedLog) Review(_ context.Context, a oncelog.Aggregation, _ oncelog.TopicPatterns) query.Findings {
	if slices.Contains(a.By, "/payload/customer") {
		return nil
	}
	return query.Findings{}.With(oncelog.Warning{Parameter: "by"})
}

func (l *searchedLog) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	if slices.Contains(q.Where, "status=disputed") {
		l.searches++
	}
	return l.fakeLog.Events(ctx, q, c)
}

func TestAConsumerWithACommonKeyCostsNoSearch(t *testing.T) {
	t.Parallel()
	for key, isSearched := range map[string]bool{"customer": false, "dispute": true} {
		log := &searchedLog{fakeLog: new(fakeLog).fill(5, `{"customer":"acme","status":"paid"}`)}
		s := newServer(t, log.fakeLog, func(c *httpapi.Config) { c.Log = log })
		body := `{"where":["status=disputed"],"key":"/payload/` + key + `"}`
		r := httptest.NewRequestWithContext(t.Context(), "PUT", "/consumers/disputes", strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		require.Equal(t, 201, w.Code, w.Body.String())
		require.Equal(t, isSearched, log.searches > 0, key)
	}
}

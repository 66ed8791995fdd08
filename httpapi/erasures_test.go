package httpapi_test

import (
	"context"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func (l *fakeLog) Erase(_ context.Context, e oncelog.Erasure, _ string) (oncelog.Erased, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.erasures = append(l.erasures, e)
	return oncelog.Erased{Count: uint64(len(e.IDs)), Pending: []string{"n1"}}, l.operateErr
}

func (l *fakeLog) Erasures(context.Context) (all oncelog.Erasures, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.erasures {
		all.Count += uint64(len(e.IDs))
		all.Recent = append(all.Recent, oncelog.ErasureRecord{At: time.Unix(1, 0), By: "root", Reason: e.Reason, Count: uint64(len(e.IDs))})
	}
	return all, l.operateErr
}

func (l *fakeLog) IsErased(id uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.erasures, func(e oncelog.Erasure) bool { return slices.Contains(e.IDs, id) })
}

func TestErasuresOverHTTP(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	erase := func(body string) *httptest.ResponseRecorder {
		return call(t, log, "POST", "/erasures", body, "Content-Type: application/json")
	}
	require.Equal(t, 415, call(t, log, "POST", "/erasures", `{"ids":[1]}`).Code)
	require.JSONEq(t, `{"erased":0,"pending":[],"recent":[]}`, call(t, log, "GET", "/erasures", "").Body.String())
	require.JSONEq(t, `{"erased":1,"pending":["n1"]}`, erase(`{"ids":[7],"log":"a","reason":"ticket"}`).Body.String())
	require.Equal(t, []oncelog.Erasure{{IDs: []uint64{7}, Log: "a", Reason: "ticket"}}, log.erasures)
	require.JSONEq(t, `{"erased":1,"pending":[],"recent":[{"at":"1970-01-01T00:00:01Z","by":"root","reason":"ticket","count":1}]}`,
		call(t, log, "GET", "/erasures", "").Body.String())
	w := call(t, log, "GET", "/events/7", "")
	require.Equal(t, 410, w.Code)
	require.Contains(t, w.Body.String(), `"code":"erased"`)
	require.Equal(t, 404, call(t, log, "GET", "/events/8", "").Code)

	most := strings.Repeat("1,", oncelog.MaxErasureIDs-1) + "1"
	for body, pointer := range map[string]string{
		`{}`: "/ids", `{"ids":[]}`: "/ids", `{"expired":false}`: "/ids", `{"ids":[` + most + `,1]}`: "/ids",
		`{"ids":[0]}`: "/ids/0", `{"ids":[1,-1]}`: "/ids/1", `{"ids":["1"]}`: "/ids/0", `{"ids":[1],"log":""}`: "/log",
		`{"ids":[1],"dry_run":true}`: "/dry_run", `{"ids":[1],"reason":"` + strings.Repeat("x", 256) + `"}`: "/reason",
	} {
		w := erase(body)
		require.Equal(t, 422, w.Code, "%.80s", body)
		require.Contains(t, w.Body.String(), `"pointer":"`+pointer+`"`)
	}
	require.Equal(t, 400, call(t, log, "POST", "/erasures?dry_run=true", `{"ids":[1]}`).Code)
	require.Len(t, log.erasures, 1, "an invalid request erases nothing")
	require.Equal(t, 200, erase(`{"ids":[`+most+`]}`).Code)
	require.Equal(t, 200, erase(`{"expired":true}`).Code)
	log.operateErr = &oncelog.CursorAheadError{Last: 3, Log: "b"}
	require.Equal(t, 409, erase(`{"ids":[9]}`).Code)
}

func (*fakeLog) ErasedPosition(context.Context, oncelog.Key) (uint64, error) { return 7, nil }

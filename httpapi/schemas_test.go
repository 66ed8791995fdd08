package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func (l *fakeLog) Schemas(context.Context) ([]oncelog.Schema, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.schema.Topic == "" {
		return nil, l.operateErr
	}
	return []oncelog.Schema{l.schema}, l.operateErr
}

func (l *fakeLog) Schema(_ context.Context, topic string) (oncelog.Schema, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.schema.Topic != topic {
		return oncelog.Schema{}, oncelog.ErrNotFound
	}
	return l.schema, nil
}

func (l *fakeLog) SetSchema(_ context.Context, s oncelog.Schema) ([]string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.schema = s
	return []string{"n3"}, l.operateErr
}

func (*fakeLog) SchemaWarnings([]byte) []oncelog.Warning { return nil }

func (l *fakeLog) RemoveSchema(ctx context.Context, topic string) ([]string, error) {
	_, err := l.Schema(ctx, topic)
	if err == nil {
		_, err = l.SetSchema(ctx, oncelog.Schema{})
	}
	return nil, err
}

func TestSchemasOverHTTP(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	const document = "{\n  \"maximum\": 9007199254740993\n}"
	require.Equal(t, `[]`, call(t, log, "GET", "/schemas", "").Body.String())
	w := call(t, log, "PUT", "/schemas?topic=a*", document, "Content-Type: application/schema+json")
	require.JSONEq(t, `{"topic":"a*","pending":["n3"]}`, w.Body.String())
	require.Equal(t, document, call(t, log, "GET", "/schemas?topic=a*", "").Body.String())
	require.Contains(t, call(t, log, "GET", "/schemas", "").Body.String(), `[{"topic":"a*","schema":{"maximum":9007199254740993}}]`)
	require.JSONEq(t, `{"topic":"a*","pending":[]}`, call(t, log, "DELETE", "/schemas?topic=a*", "").Body.String())

	for request, status := range map[string]int{
		"GET /schemas?topic=a": 404, "DELETE /schemas?topic=a": 404, "GET /schemas?topics=a": 400,
		"PUT /schemas": 400, "PUT /schemas?topic=": 400, "DELETE /schemas": 400, "DELETE /schemas?topic=a&topic=b": 400,
	} {
		method, target, _ := strings.Cut(request, " ")
		require.Equal(t, status, call(t, log, method, target, "").Code, request)
	}
	require.Equal(t, 415, call(t, log, "PUT", "/schemas?topic=a", "true", "Content-Type: text/plain").Code)
	require.Equal(t, 422, call(t, log, "PUT", "/schemas?topic=a", strings.Repeat(" ", 3<<20)).Code)
	for _, saved := range []string{"\ufeff{}", "\xff\xfe{\x00}\x00"} {
		require.Equal(t, 200, call(t, log, "PUT", "/schemas?topic=a", saved).Code)
		require.Equal(t, "{}", string(log.schema.Document))
	}
	require.Contains(t, call(t, log, "PUT", "/schemas?topic=a", "\x1f\x8b\x08").Body.String(), "Content-Encoding")
	log.operateErr = oncelog.ErrNotReady
	require.Contains(t, call(t, log, "PUT", "/schemas?topic=a", "true").Body.String(), `"code":"not_ready"`)
}

func TestAResponseHasAtMost100FaultsOfTheLog(t *testing.T) {
	t.Parallel()
	log := &fakeLog{publishErr: func(_ context.Context, events []oncelog.Event) error {
		invalid := new(oncelog.ValidationError)
		for i := range events {
			invalid.Fields = append(invalid.Fields, oncelog.FieldError{Pointer: fmt.Sprintf("/%d/payload/n", i), Detail: "is required"})
		}
		return invalid
	}}
	p, err := wire.DecodeProblem(call(t, log, "POST", "/publish/batch", "["+strings.Repeat(good+",", 300)+good+"]").Body.Bytes())
	require.NoError(t, err)
	require.Len(t, p.Errors, wire.MaxFaults)
}

func TestALargeShipmentLosesNoRecordToTheBudget(t *testing.T) {
	eachShipper(t, func(t *testing.T, s shipper) {
		log := &fakeLog{publishErr: func(_ context.Context, events []oncelog.Event) error {
			for i, e := range events {
				if len(events) > 1000 || e.EventID == "1500" {
					return &oncelog.ValidationError{Fields: []oncelog.FieldError{{Pointer: fmt.Sprintf("/%d/payload", i), Detail: "takes too many steps"}}}
				}
			}
			return nil
		}}
		records := make([]shipped, 2100)
		for i := range records {
			records[i].id = fmt.Sprint(i)
		}
		require.Equal(t, 1, strings.Count(s.send(t, log, records...).Body.String(), "too many steps"))
		require.Len(t, log.records, len(records)-1)
	})
}

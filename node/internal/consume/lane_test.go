package consume

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestValueOfAKey(t *testing.T) {
	t.Parallel()
	payload := `{"id":7,"customer":{"id":"c\u00e9","a/b":{"~":1.50}},"list":[1,{"x":"y"}],"yes":true,"none":null,"7":"seven"}`
	for pointer, want := range map[string]string{
		"/payload/id": "7", "/payload/customer/id": "cé", "/payload/customer/a~1b/~0": "1.50", "/payload/list/0": "1",
		"/payload/list/1/x": "y", "/payload/list/2": "", "/payload/list/-1": "", "/payload/yes": "true", "/payload/none": "null", "/payload/7": "seven",
		"/payload/customer": "", "/payload/list": "", "/payload/absent": "", "/payload/id/x": "", "/payload/": "",
	} {
		s := newSorter(&oncelog.ConsumerSettings{Key: pointer, Lanes: 16})
		require.Equal(t, want, valueAt([]byte(payload), s.pointer), pointer)
	}
}

// If a later version put an event into a different lane, two workers could get events with the same
// key.
func TestLanesNeverChange(t *testing.T) {
	t.Parallel()
	r := oncelog.Record{Event: oncelog.Event{Topic: "order", EventID: "order-77", Source: "shop", Payload: []byte(`{"customer":"c-19"}`)}}
	for key, want := range map[string]int{"event_id": 178, "topic": 22, "source": 111, "/payload/customer": 246, "/payload/absent": 153} {
		s := newSorter(&oncelog.ConsumerSettings{Key: key, Lanes: 256})
		require.Equal(t, want, s.lane(&r), key)
	}
}

package oncelog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// The response to a seek contains this message too, and a seek has no reader.
func TestACursorAheadSaysWhereToContinue(t *testing.T) {
	t.Parallel()
	require.EqualError(t, &oncelog.CursorAheadError{Last: 420}, "the cursor is ahead of the log: continue after event 420")
}

func TestAConflictIsAnError(t *testing.T) {
	t.Parallel()
	r := oncelog.Receipt{Key: oncelog.Key{Topic: "order", EventID: "A1"}, Status: oncelog.Duplicate, ID: 7}
	require.NoError(t, r.Err())
	r.Conflict = true
	require.ErrorIs(t, r.Err(), oncelog.ErrConflict)
	require.Equal(t, &oncelog.ConflictError{Key: r.Key, ID: 7}, r.Err())
	require.EqualError(t, r.Err(), `another payload is stored for the event_id "A1" of the topic "order": see event 7`)
}

// Other versions read these words, because the protocols have no field for them. A leader recognizes
// a follower's corrupted copy by the first message, and the Go client takes What from the second.
func TestMessagesThatAreFormatsStayTheSame(t *testing.T) {
	t.Parallel()
	require.EqualError(t, oncelog.ErrCorrupt, "corrupt data")
	invalid := &oncelog.ValidationError{What: "hold", Fields: []oncelog.FieldError{{Detail: "is empty"}}}
	require.EqualError(t, invalid, "not a valid hold: is empty")
}

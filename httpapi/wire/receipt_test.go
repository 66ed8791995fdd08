package wire_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// filled returns a struct without any zero field. Fields of the same type differ, except for booleans.
func filled[T any](t *testing.T) (value T) {
	t.Helper()
	v := reflect.ValueOf(&value).Elem()
	for i := range v.NumField() {
		// The window of the last valid timestamp ends in the next year.
		name, at := v.Type().Field(i).Name, time.Date(oncelog.MaxYear+1, 1, 1+i, 0, 0, 0, 0, time.UTC)
		switch field := v.Field(i).Addr().Interface().(type) {
		case *bool:
			*field = true
		case *string:
			*field = name
		case *uint64:
			*field = uint64(i + 1)
		case *time.Time:
			*field = at
		case *oncelog.Key:
			*field = oncelog.Key{Topic: "usage", EventID: "r1"}
		case *oncelog.Status:
			*field = oncelog.Duplicate
		case *oncelog.MeterTotals:
			*field = field.With(name, "7")
		case *oncelog.MeterTimes:
			*field = field.With(name, at)
		default:
			t.Fatalf("add a case for %s, a %T", name, field)
		}
	}
	return value
}

// variants returns a filled struct, and one copy per boolean where it's false. The copies reveal swapped booleans.
func variants[T any](t *testing.T) []T {
	t.Helper()
	all := []T{filled[T](t)}
	for i := range reflect.TypeFor[T]().NumField() {
		variant := all[0]
		if field := reflect.ValueOf(&variant).Elem().Field(i); field.Kind() == reflect.Bool {
			field.SetBool(false)
			all = append(all, variant)
		}
	}
	return all
}

func throughReceipt(t *testing.T, r oncelog.Receipt) oncelog.Receipt {
	t.Helper()
	got, err := new(wire.Decoder).Receipt(wire.AppendReceipt(nil, &r))
	require.NoError(t, err)
	return got
}

func throughProblem(t *testing.T, sent error) error {
	t.Helper()
	got, err := wire.DecodeProblem(wire.AppendProblem(nil, new(wire.ProblemOf(sent))))
	require.NoError(t, err)
	return got.Unwrap()
}

// A refusal travels as a receipt in a batch, and as a problem if it's alone.
func TestEveryFieldOfAReceiptReachesTheClient(t *testing.T) {
	t.Parallel()
	for _, r := range variants[oncelog.Receipt](t) {
		duplicate := r
		duplicate.RetryAt = time.Time{}
		require.Equal(t, duplicate, throughReceipt(t, duplicate))

		// These are the only fields that a refusal lacks.
		r.Status, r.ID, r.Conflict, r.Erased = oncelog.Refused, 0, false, false
		require.Equal(t, r, throughReceipt(t, r))
		var over *oncelog.OverLimitError
		require.ErrorAs(t, throughProblem(t, r.Err()), &over)
		require.Equal(t, r, over.Receipt())
	}
	for _, over := range variants[oncelog.OverLimitError](t) {
		require.Equal(t, &over, throughProblem(t, &over))
	}
	for _, stored := range variants[oncelog.AlreadyStoredError](t) {
		require.Equal(t, &stored, throughProblem(t, &stored))
	}
}

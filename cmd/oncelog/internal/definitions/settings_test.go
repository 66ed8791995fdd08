package definitions

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestEachSettingOfAConsumerHasAKey(t *testing.T) {
	t.Parallel()
	var s oncelog.ConsumerSettings
	for field, value := range reflect.ValueOf(&s).Elem().Fields() {
		isItsKey := func(k key) bool { return reflect.ValueOf(k.field).Pointer() == value.Addr().Pointer() && k.help != "" }
		require.True(t, slices.ContainsFunc(consumerKeys(&s), isItsKey), "consumerKeys needs a row for %s", field.Name)
	}
}

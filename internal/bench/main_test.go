package bench

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(nodetest.Main{M: m}) }

//go:build long

package benchmarks

import (
	"testing"

	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }

// Package senders tests what each kind of sender gets for a stream of lines. table_test.go lists the senders and
// their needs. The table runs twice: on a virtual clock with models of the proxies, and as a long test with the
// real program and the real proxies.
package senders

import (
	"testing"

	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }

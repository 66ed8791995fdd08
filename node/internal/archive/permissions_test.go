package archive

import (
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestANodeThatDeletesNothingNeedsNoRightToCleanUp(t *testing.T) {
	for keep, warnings := range map[time.Duration]int{-1: 0, day: 1} {
		synctest.Test(t, func(t *testing.T) {
			p := newMemoryPlace()
			p.setFault(func(operation, _ string) error {
				if operation == "abort" {
					return fs.ErrPermission
				}
				return nil
			})
			n := newFakeNode(t, p, time.Second)
			n.Keep = keep
			n.start()
			pass(time.Minute)
			require.Len(t, n.copier.Report().Warnings, warnings)
		})
	}
}

package node

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/remedy"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// replaceDirectory is the remedy for any damaged file.
const replaceDirectory = "move the data directory away and start the node with an empty directory, " +
	"so that it copies the data from the other nodes; if it is the only node, restore a backup"

// withAdvice adds instructions to an error about damaged data, or data whose format this program
// doesn't know. It returns any other error unchanged.
func withAdvice(err error) error {
	switch {
	case err == nil || remedy.IsIncluded(err):
		return err
	case errors.Is(err, raftfsm.ErrBadCommand):
		return remedy.Included(fmt.Errorf("%w (if other nodes run a later program, start this one with it too)", err))
	case errors.Is(err, store.ErrFormat):
		// Earlier versions stored the format's number without a checksum.
		return remedy.Included(fmt.Errorf("%w (if a later version has run here, start the program that wrote it; "+
			"otherwise, the file is damaged: %s)", err, replaceDirectory))
	case errors.Is(err, oncelog.ErrCorrupt):
		return remedy.Included(fmt.Errorf("%w (%s)", err, replaceDirectory))
	}
	return err
}

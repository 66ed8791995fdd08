package store

import "github.com/oncelog/oncelog/raftfsm/store/internal/view"

// Pace calls step when a scan may use a core, and returns its error. If ctx ends before that, it returns the cause.
type Pace = view.Pace

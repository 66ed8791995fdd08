package archive

import (
	"fmt"

	"github.com/oncelog/oncelog/raftfsm"
)

// removals finds the events that an undo would lose: they were stored after the restored moment, and the old
// cluster has removed them since.
type removals struct {
	// position is the last restored one.
	position     uint64
	hasPublished bool
	// first is the first entry that destroys something, and isEarly is set if events were published before it.
	first   uint64
	isEarly bool
	// erasure and trim are the first entries of their kind that remove such events.
	erasure, trim uint64
}

// add takes the next entry that is left out.
func (r *removals) add(index uint64, e raftfsm.LeftOutEntry) {
	if r.first == 0 && e.Destroys {
		r.first = index
		r.isEarly = r.hasPublished
	}
	if r.erasure == 0 && e.LastErased > r.position {
		r.erasure = index
	}
	if r.trim == 0 && e.LastTrimmed > r.position {
		r.trim = index
	}
	r.hasPublished = r.hasPublished || e.Publishes
}

func (r *removals) warnings() (texts []string) {
	if r.erasure != 0 {
		texts = append(texts, r.warning("an erasure", r.erasure))
	}
	if r.trim != 0 {
		texts = append(texts, r.warning("retention", r.trim))
	}
	return texts
}

func (r *removals) warning(cause string, entry uint64) string {
	loss := fmt.Sprintf("in entry %d, %s removes events after position %d, so neither this restore nor the old cluster has them",
		entry, cause, r.position)
	// A mistake can take several entries, such as a large erasure, or a rule and its trims. The restore must end
	// before the first of them.
	if r.isEarly && r.first <= entry {
		return fmt.Sprintf("%s; if your mistake begins with entry %d, restore again with --until-entry %d", loss, r.first, r.first-1)
	}
	return fmt.Sprintf("%s; if you need them, copy them from a drill with --until-entry %d", loss, entry-1)
}

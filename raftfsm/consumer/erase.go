package consumer

import "slices"

// Erase makes all consumers forget that events have failed or are postponed, together with the reasons, which may
// quote them. ids is sorted. Claims stay as they are, so a worker that has one of the events can
// still report.
func (c *Change) Erase(ids []uint64) {
	isErased := func(id uint64) bool {
		_, found := slices.BinarySearch(ids, id)
		return found
	}
	for _, old := range c.all {
		if slices.ContainsFunc(old.Dead, isErased) {
			own := c.edit(old.Name)
			own.Dead = slices.DeleteFunc(slices.Clone(own.Dead), func(id uint64) bool {
				if isErased(id) {
					c.Letters = append(c.Letters, Letter{Consumer: own.Name, ID: id, Removed: true})
				}
				return isErased(id)
			})
		}
		for _, f := range slices.Clone(old.Failing) {
			if isErased(f.ID) {
				c.skip(c.edit(old.Name), f)
			}
		}
		if old.HasShelf() && len(ids) > 0 {
			c.unshelve(c.edit(old.Name), ids...)
		}
		if !old.Tracks {
			c.eraseUntracked(old, ids)
		}
	}
}

// eraseUntracked resets the attempts of the lanes that may be waiting for one of the events. A
// consumer without Tracks only knows that a lane's failing event is after Done and at most Suspect.
// If it's another event after all, that event gets more attempts than the limit, and none is
// skipped.
func (c *Change) eraseUntracked(old *Consumer, ids []uint64) {
	for i, lane := range old.Lanes {
		next, _ := slices.BinarySearch(ids, lane.Done+1)
		if lane.Fails > 0 && next < len(ids) && ids[next] <= lane.Suspect {
			own := c.edit(old.Name)
			own.Lanes[i].Fails, own.Lanes[i].Wait = 0, 0
		}
	}
}

// skip stops retrying a failing event without making it a dead letter. Its lane continues
// immediately.
func (c *Change) skip(own *Consumer, f Failing) {
	if !f.Aside {
		own.Lanes[f.Lane].pass(f.ID)
	}
	c.finishRedelivery(own, f.ID, false)
}

// pass settles the lane's first unsettled event, so that the next one starts at its first attempt.
func (l *Lane) pass(id uint64) { l.Done, l.Fails, l.Wait = id, 0, 0 }

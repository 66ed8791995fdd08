package store

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog"
)

// shelfAudit has, for each consumer, the totals that its shelf claims, and those of the entries that were found.
type shelfAudit map[string]*struct{ claimed, found shelfTotals }

// addShelfEntry counts an entry of a shelf.
func (a *audit) addShelfEntry(key, value []byte) (err error) {
	name, numbers, _ := bytes.Cut(key[1:], []byte{0})
	if a.shelves == nil {
		a.shelves = make(shelfAudit)
	}
	totals := a.shelves[string(name)]
	if totals == nil {
		totals = new(struct{ claimed, found shelfTotals })
		a.shelves[string(name)] = totals
	}
	if key[0] != kindPostponed || len(numbers) > 0 {
		totals.found.count(key, value, 1)
		return nil
	}
	a.meters.entries += hashEntry(key, value)
	totals.claimed, err = decodeShelfTotals(value)
	return err
}

func (all shelfAudit) compare() error {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if totals := all[name]; totals.found != totals.claimed {
			return fmt.Errorf("%w: the %d postponed events of the consumer %s aren't the %d that were written",
				oncelog.ErrCorrupt, totals.found.events, name, totals.claimed.events)
		}
	}
	return nil
}

package archive

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// ErrNoBackups means that a place has nothing to restore.
var ErrNoBackups = errors.New("no node has copied its log there")

// Moment selects what to restore. The zero Moment is the newest state of a place's only cluster.
type Moment struct {
	// ClusterName selects the folders with that name or, if there are none, those of the place's only name.
	// It also becomes the name of the restored cluster.
	ClusterName string
	// Folder selects one folder, or one branch of a forked folder, by its name.
	Folder string
	// Until leaves out the entries after a time, and UntilEntry those after an index of the Raft log.
	Until      time.Time
	UntilEntry uint64
}

// excludes reports whether an entry is after the moment.
func (m Moment) excludes(p point) bool {
	return m.UntilEntry != 0 && p.index > m.UntilEntry || !m.Until.IsZero() && time.Unix(0, p.time).After(m.Until)
}

// isReachedBy reports whether the entries through p are enough to restore the moment from a folder that ends
// at last.
func (m Moment) isReachedBy(p, last point) bool {
	return m.excludes(p) || p.index == m.UntilEntry || p.index == last.index
}

// toExamine returns the folders of the cluster that a moment is from.
func (c catalog) toExamine(m Moment) (catalog, error) {
	c = c.where((*folder).isUsed)
	if len(c) == 0 {
		return nil, ErrNoBackups
	}
	if m.Folder == "" {
		return c.forName(m.ClusterName)
	}
	name, _, _ := strings.Cut(m.Folder, "@")
	chosen := c.where(func(d *folder) bool { return d.name() == name })
	if len(chosen) != 1 {
		return nil, fmt.Errorf("there is no folder %q; choose one with --log:%s", m.Folder, c.list())
	}
	return c.named(chosen[0].cluster), nil
}

// toRestore returns the folder that has a moment.
func (c catalog) toRestore(m Moment) (*folder, error) {
	named, err := c.toExamine(m)
	if err != nil {
		return nil, err
	}
	current := named.current().histories()
	if m.Folder != "" {
		current = named.histories().where(func(d *folder) bool { return d.name() == m.Folder || d.label() == m.Folder })
	}
	switch {
	case len(current) == 0:
		return nil, fmt.Errorf("there is no branch %q; choose one with --log:%s", m.Folder, named.histories().list())
	case len(current) > 1:
		return nil, fmt.Errorf("there are several histories; restore one of them with --log:%s", current.list())
	case m.Folder != "":
		return current[0], nil
	case current[0].mayHideFork():
		return nil, fmt.Errorf("the backups can't be checked for a second history: %w; retry, or restore without "+
			"that check by adding --log %s", current[0].unexamined, current[0].name())
	}
	newest := current[0]
	if newest.hasBegunBy(m) {
		return newest, nil
	}
	oldest := newest
	for _, d := range slices.Backward(named) {
		if d.family != newest.family || len(d.fulls) == 0 || m.UntilEntry > d.end().index {
			continue
		}
		if d.hasBegunBy(m) {
			return d, nil
		}
		oldest = d
	}
	return oldest, nil
}

// forName returns the folders that [Moment.ClusterName] selects.
func (c catalog) forName(cluster string) (catalog, error) {
	named := c.named(cluster)
	if len(named) == 0 && len(c.named(c[0].cluster)) == len(c) {
		return c, nil
	}
	// If a cluster got its name later, its folder without a name is out of date.
	wasRenamed := func(d *folder) bool {
		return slices.ContainsFunc(c, func(later *folder) bool { return later.log == d.log && later.cluster != "" })
	}
	if len(named) == 0 || cluster == "" && slices.ContainsFunc(named.current(), wasRenamed) {
		return nil, fmt.Errorf("there are several cluster names; choose one with --cluster-name, "+
			"or a folder with --log:%s", c.list())
	}
	return named, nil
}

// hasBegunBy reports whether the folder's history was already in use at a moment.
func (d *folder) hasBegunBy(m Moment) bool {
	// The first full backup doesn't decide this. If it came late, the log before this one is still the wrong one.
	if !m.Until.IsZero() {
		// The first entries are a little older than their folder, and [Inspect] shows their times.
		isShown := func(r Range) bool { return r.From.At.Equal(m.Until) || r.Through.At.Equal(m.Until) }
		return !m.Until.Before(d.begun) || slices.ContainsFunc(d.ranges(), isShown)
	}
	return len(d.fulls) == 0 || !m.excludes(d.fulls[0].end)
}

// list returns a line for each folder, for an error message.
func (c catalog) list() string {
	var lines strings.Builder
	for _, d := range c {
		end := d.moment(d.end())
		fmt.Fprintf(&lines, "\n  %s\n    position %d, %s", d.label(), end.Position, end.At.Format(time.RFC3339Nano))
		if d.cluster != "" {
			fmt.Fprintf(&lines, "\n    of the cluster %q", d.cluster)
		}
		if d.unexamined != nil {
			fmt.Fprintf(&lines, "\n    not fully read: %v", d.unexamined)
		}
	}
	return lines.String()
}

// baseFor returns the full backup that the restore of a moment starts from. last is the folder's last entry,
// including the files that turned out to be damaged.
func (d *folder) baseFor(m Moment, last point) (*file, error) {
	if len(d.fulls) == 0 {
		return nil, fmt.Errorf("%w: the folder %s has no intact full backup; choose another one with --log, "+
			"or delete the folder to start without it", oncelog.ErrCorrupt, d.name())
	}
	if m.UntilEntry > last.index {
		return nil, fmt.Errorf("the folder %s ends at entry %d, before entry %d", d.name(), last.index, m.UntilEntry)
	}
	for _, full := range slices.Backward(d.fulls) {
		// An empty log has no time yet. It must not pass for the state of any earlier year.
		isTooEarly := full.end.time == 0 && !d.hasBegunBy(m)
		if m.excludes(full.end) || isTooEarly {
			continue
		}
		if reach := d.reach(full).end; !m.isReachedBy(reach, last) {
			return nil, d.gapAfter(reach.index)
		}
		return full, nil
	}
	first := d.moment(d.fulls[0].end)
	return nil, fmt.Errorf("the folder %s begins later, with entry %d at %s; "+
		`"oncelog backup inspect" shows what can be restored`, d.name(), first.Entry, first.At.Format(time.RFC3339Nano))
}

// gapAfter returns the error for a folder where no intact file continues after an entry.
func (d *folder) gapAfter(index uint64) error {
	return fmt.Errorf("%w: the folder %s has no intact segment with entry %d (*-%[3]d%s); "+
		"to restore the state before it, add --log %[2]s --until-entry %[5]d",
		oncelog.ErrCorrupt, d.label(), index+1, kindSegment, index)
}

// clockTolerance is how far the clocks of a cluster and its place may differ without a warning.
const clockTolerance = time.Minute

// whyClockMisleads explains why a time leaves out entries that had been copied by then, or returns "". An entry's time
// never goes backwards, so a clock that was once ahead affects all later entries.
func (c catalog) whyClockMisleads(m Moment) string {
	if m.Until.IsZero() {
		return ""
	}
	for _, d := range slices.Backward(c) {
		for _, f := range slices.Backward(d.files()) {
			at := d.moment(f.end).At
			if f.stored.After(m.Until) || !at.After(m.Until) || at.Sub(f.stored) < clockTolerance {
				continue
			}
			return fmt.Sprintf("a node's clock seems to have been ahead: entry %d was copied at %s, but has the time %s; "+
				"to include it, use --log %s --until-entry %[1]d instead of --until",
				f.end.index, f.stored.UTC().Format(time.RFC3339), at.Format(time.RFC3339), d.label())
		}
	}
	return ""
}

package archive

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
)

// listedChanges bounds the manual changes in a warning.
const listedChanges = 10

func (l Loss) warning() string {
	return fmt.Sprintf("the place has lost %s, so a new full backup was needed at %s; find out what removes or changes "+
		"files there", l.What, l.At.Format(time.RFC3339))
}

// lateWarning names the late events of an undo for as long as their folder exists, or returns "".
func (c catalog) lateWarning(o Origin) string {
	for _, d := range c {
		late, ok := o.Late[d.name()]
		if !ok {
			continue
		}
		what := fmt.Sprintf("the event at position %d", late.Position)
		if first := o.Seen[d.name()] + 1; first < late.Position {
			what = fmt.Sprintf("the events at positions %d to %d", first, late.Position)
		}
		return fmt.Sprintf("after the restore, the old log stored %s; if your saved events end earlier, copy the rest "+
			"from a drill with --log %s", what, d.name())
	}
	return ""
}

// rivalsWarning describes the first folder that a restore could choose instead of the log's own, or returns "".
// undecided has the folders that the log's next event calls off.
func (c catalog) rivalsWarning(own *folder, undecided catalog) string {
	// Until its first full backup, a restored log hasn't replaced its parent.
	rivals := c.current().where(func(d *folder) bool { return d != own && (len(own.fulls) > 0 || d.isForked()) })
	if len(rivals) == 0 {
		return ""
	}
	d := rivals[0]
	text := fmt.Sprintf("the folder %s has another history of this cluster, so a restore needs --log; ", d.name())
	if slices.Contains(undecided, d) {
		return text + "both logs have started since a restore, so keep the other one stopped, and this log's next event will replace it"
	}
	if d.isForked() {
		text += "two machines have written to it, so stop any clone of a node; "
	} else if through, _ := d.replacedThrough(); through > 0 && !d.isIdleAfter(through) {
		text += fmt.Sprintf("this log lacks its changes after entry %d%s; a drill with --log %s --until-entry %[1]d "+
			"lists the manual ones; ", through, d.describeChangesAfter(through), d.name())
	}
	return text + "compare the histories, and delete the one that you don't need"
}

func (d *folder) describeChangesAfter(index uint64) string {
	var texts []string
	for _, f := range d.chain(index) {
		if f.content == nil {
			continue
		}
		for _, c := range f.content.manual {
			if c.Entry > index && len(texts) < listedChanges && !slices.Contains(texts, c.Text) {
				texts = append(texts, c.Text)
			}
		}
	}
	if len(texts) == 0 {
		return ""
	}
	return " (" + strings.Join(texts, "; ") + ")"
}

// successorProblem describes a log that accepts events next to its [Successor], or returns "".
func (l listing) successorProblem(cluster string, own Lineage, overruled uuid.UUID) string {
	_, hasSuccessor := l.successors[successorPath(cluster, own.family(), own.log())]
	_, others := l.folders.relatives(own)
	others = others.where(func(d *folder) bool { return d.log != shortID(overruled) })
	if !hasSuccessor || len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("a restored copy of this log has stored events in the folder %s, so a retry could be stored in both "+
		"logs; stop one of them, copy its new events to the other, and delete its folder", others[len(others)-1].name())
}

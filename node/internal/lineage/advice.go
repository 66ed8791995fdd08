package lineage

import (
	"fmt"

	"github.com/oncelog/oncelog/node/datadir"
)

const replaceAdvice = "to replace a lost node, " +
	"stop this one and start it with an empty data directory and the other members in --join; " +
	"to run two clusters, give each a --cluster-name of its own"

// reasons explains each rule that can fence a log.
var reasons = map[int]string{
	ruleFenced:      "a person has decided so",
	ruleEmptyDisk:   "this node started on an empty disk in the place of one of its members",
	ruleUnused:      "it has stored events since the backup that this one was restored from",
	ruleStartsLater: "it was accepting events when this one started",
	ruleTogether:    "both started together, and it took precedence",
}

// advice explains why a log is fenced, and what to do. It never advises removing the only copy of
// an event.
func advice(own Report, f datadir.Fence) string {
	text := fmt.Sprintf("this log is fenced: "+
		"cluster %s, with node %s at %s, continues instead of this one, %s, because %s; ",
		f.YieldsTo, f.Node.Name, f.Node.Addr, own.Log, reasons[f.Rule])
	remedy := replaceAdvice
	if f.Rule == ruleBackups {
		text = fmt.Sprintf("this log is fenced: the backups show that cluster %s has taken the place of this one, %s, "+
			"and has events that this one lacks; ", f.YieldsTo, own.Log)
		f.URL = "NEWER_CLUSTER"
		remedy = "to get the newer log on this machine, restore it into an empty data directory"
	}
	if own.Events > 0 {
		command := copyCommand(own.URL+" --consistency stale", f.Shared, f.URL)
		text += "first copy what only this one may have: " + command + "; "
	}
	return text + remedy + "; to let this log continue after all, run: oncelog unfence --targets " + own.URL
}

// warning explains that both logs accept events, and what to do.
func warning(own, other Report) string {
	if _, _, related := branches(own, other); !related {
		return fmt.Sprintf("cluster %s, with node %s at %s, was founded separately, but join leads from one cluster to "+
			"the other, and both accept events; if that's intended, correct join, and restart the nodes that had the "+
			"wrong address; otherwise, have all clients use one cluster, and copy the other one's events: %s",
			other.Log, other.Node.Name, other.Node.Addr, copyCommand(other.URL, 0, own.URL))
	}
	last := shared(own, other)
	return fmt.Sprintf("cluster %s, with node %s at %s, shares this one's events up to position %d, "+
		"and both accept others; have all clients use one of them, and copy the other one's events: %s",
		other.Log, other.Node.Name, other.Node.Addr, last, copyCommand(other.URL, last, own.URL))
}

func copyCommand(from string, after uint64, to string) string {
	return fmt.Sprintf("oncelog events --targets %s --after %d --output json | oncelog publish - --as-is --targets %s",
		from, after, to)
}

package wire

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

// ZoneWarnings returns a warning if a zone's name is a link, but this machine has other rules for it than for the
// link's target. That happens where former names such as Canada/Pacific are in a package of their own. Without that
// package, they get the rules that were built into the program.
//
// Unlike a query's doubts, this warning depends on the machine, so it must never make a query or a definition invalid.
func ZoneWarnings(name string) []oncelog.Warning {
	if name == "" || name == "UTC" {
		return nil
	}
	target, isLink := zoneLinks()[name]
	if !isLink || haveSameOffsets(name, target) {
		return nil
	}
	detail := fmt.Sprintf("this name has outdated rules here, so times may be off; use %s, or install tzdata-legacy", target)
	return []oncelog.Warning{{Code: oncelog.WarnDoubtful, Parameter: "zone", Value: name, Detail: detail}}
}

// zoneLinks returns the target of each link in the machine's rules. Their source file lists all links, even those
// whose own files aren't installed. It's only read once, because links hardly change.
var zoneLinks = sync.OnceValue(func() map[string]string {
	links := make(map[string]string)
	for _, dir := range []string{"/usr/share/zoneinfo", os.Getenv("ZONEINFO")} { // the last one wins, as in package time
		if dir == "" {
			continue
		}
		rules, _ := os.ReadFile(filepath.Join(dir, "tzdata.zi")) // without the file, there is nothing to compare
		for line := range strings.Lines(string(rules)) {
			if words := strings.Fields(line); len(words) == 3 && words[0] == "L" {
				links[words[2]] = words[1]
			}
		}
	}
	return links
})

// haveSameOffsets only looks a year back and ahead, because most releases of the rules also correct the distant past.
func haveSameOffsets(name, other string) bool {
	a, errA := time.LoadLocation(name)
	b, errB := time.LoadLocation(other)
	if errA != nil || errB != nil {
		return true
	}
	now := time.Now()
	for t, end := now.AddDate(-1, 0, 0), now.AddDate(1, 0, 0); t.Before(end); t = t.Add(24 * time.Hour) {
		_, offsetA := t.In(a).Zone()
		_, offsetB := t.In(b).Zone()
		if offsetA != offsetB {
			return false
		}
	}
	return true
}

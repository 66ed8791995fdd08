package archive

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
)

// The names in a place are a format, which docs/formats.md introduces:
//
//	CLUSTER/BEGUN-FAMILY-LOG/POINT-TICK-MADE.backup      a full backup
//	CLUSTER/BEGUN-FAMILY-LOG/POINT-FIRST.segment         the entries from FIRST through POINT
//	CLUSTER/BEGUN-FAMILY-LOG/INDEX-TICK-FOLDER.replaces  an empty file: FOLDER is replaced through INDEX
//	CLUSTER/BEGUN-FAMILY-LOG/INDEX-TICK-FOLDER.follows   the same, once there is a full backup next to it
//	CLUSTER/BEGUN-FAMILY-LOG/INDEX-TICK-FOLDER.copies    LOG was restored from all of FOLDER, which ended at INDEX
//	CLUSTER/BEGUN-FAMILY-LOG/INDEX-TICK-FOLDER.omits     LOG has started without FOLDER's late events through INDEX
//	CLUSTER/BEGUN-FAMILY-LOG/INDEX-TICK.stopped          the leader has stopped normally after INDEX
//	CLUSTER/FAMILY-LOG.successor                         the [Successor] of LOG, in JSON
//
// LOG is the beginning of the log's id, and FAMILY is the same for the first log that it descends from.
// A .successor file is never deleted.
//
// POINT is INDEX-HASH-POSITION-TIME. Version 0.6.0 only knows the first three kinds, and 0.8.0 also .follows and
// .successor. They never delete the other files, so those must not contain events.
const (
	kindFull        kind = ".backup"
	kindSegment     kind = ".segment"
	kindReplacement kind = ".replaces"
	kindFollows     kind = ".follows"
	kindCopies      kind = ".copies"
	kindOmits       kind = ".omits"
	kindStopped     kind = ".stopped"
	kindSuccessor   kind = ".successor"

	entryTimeLayout = "20060102T150405.000000000Z"
	clockLayout     = "20060102T150405.000Z"
	// unnamed stands for a cluster without a name.
	unnamed = "_unnamed"
)

type kind string

// replaces reports whether files of this kind say that their folder replaces another.
func (k kind) replaces() bool { return k == kindReplacement || k == kindFollows }

// namesFolder reports whether files of this kind are notes about another folder.
func (k kind) namesFolder() bool { return k.replaces() || k == kindCopies || k == kindOmits }

// point is an entry of one history.
type point struct {
	index uint64
	// hash tells the entry from others with the same index. See hashOf.
	hash uint64
	// position is that of the last event by then. In a segment without a digest, it may be too low.
	position uint64
	// time is the latest processed_at by then, in nanoseconds since 1970.
	time int64
}

// file is what a listing says about a file.
type file struct {
	kind kind
	// end is the last entry. In a note, it only has the index.
	end point
	// first is a segment's first entry.
	first uint64
	// tick is the log's own time when a full backup or a note was written.
	tick time.Duration
	// made is when a full backup was created, by its leader's clock.
	made time.Time
	// replaced is the name of the folder that a note is for.
	replaced string

	size   int64
	stored time.Time
	// in is the folder that contains the file.
	in *folder
	// content is nil unless the segment was examined.
	content *content
}

func (f *file) name() string {
	if f.kind == kindStopped {
		return fmt.Sprintf("%012d-%d%s", f.end.index, f.tick.Milliseconds(), f.kind)
	}
	if f.kind.namesFolder() {
		return fmt.Sprintf("%012d-%d-%s%s", f.end.index, f.tick.Milliseconds(), f.replaced, f.kind)
	}
	at := time.Unix(0, f.end.time).UTC().Format(entryTimeLayout)
	end := fmt.Sprintf("%012d-%016x-%d-%s", f.end.index, f.end.hash, f.end.position, at)
	if f.kind == kindFull {
		return fmt.Sprintf("%s-%d-%s%s", end, f.tick.Milliseconds(), f.made.UTC().Format(clockLayout), f.kind)
	}
	return fmt.Sprintf("%s-%d%s", end, f.first, f.kind)
}

// parseFile returns false for any name that [file.name] doesn't return. Such files are left alone.
func parseFile(name string) (*file, bool) {
	f := &file{}
	for _, k := range []kind{kindFull, kindSegment, kindReplacement, kindFollows, kindCopies, kindOmits, kindStopped} {
		if strings.HasSuffix(name, string(k)) {
			f.kind = k
		}
	}
	fields := strings.Split(strings.TrimSuffix(name, string(f.kind)), "-")
	switch {
	case f.kind == kindFull && len(fields) == 6:
		f.end = parsePoint(fields)
		f.tick = time.Duration(number(fields[4])) * time.Millisecond
		f.made, _ = time.Parse(clockLayout, fields[5])
	case f.kind == kindSegment && len(fields) == 5:
		f.end = parsePoint(fields)
		f.first = number(fields[4])
	case f.kind.namesFolder() && len(fields) == 5, f.kind == kindStopped && len(fields) == 2:
		f.end.index = number(fields[0])
		f.tick = time.Duration(number(fields[1])) * time.Millisecond
		f.replaced = strings.Join(fields[2:], "-")
	default:
		return nil, false
	}
	return f, f.name() == name // also catches each field that couldn't be parsed
}

func parsePoint(fields []string) point {
	hash, _ := strconv.ParseUint(fields[1], 16, 64)
	at, _ := time.Parse(entryTimeLayout, fields[3])
	return point{index: number(fields[0]), hash: hash, position: number(fields[2]), time: at.UnixNano()}
}

func number(field string) uint64 {
	n, _ := strconv.ParseUint(field, 10, 64)
	return n
}

// Lineage lists the ids of the logs that a log was restored or recovered from, and then the log's own id.
type Lineage []uuid.UUID

// family is the same for all logs that descend from one log.
func (l Lineage) family() string { return shortID(l[0]) }

func (l Lineage) log() string { return shortID(l[len(l)-1]) }

// logs returns the set of all its short ids.
func (l Lineage) logs() map[string]bool {
	logs := make(map[string]bool)
	for _, id := range l {
		logs[shortID(id)] = true
	}
	return logs
}

func successorPath(cluster, family, log string) string {
	return escapeName(cluster) + "/" + family + "-" + log + string(kindSuccessor)
}

func shortID(id uuid.UUID) string { return id.String()[:8] }

func newFolder(cluster string, l Lineage, now time.Time) *folder {
	return &folder{cluster: cluster, begun: now, family: l.family(), log: l.log()}
}

func (d *folder) name() string {
	return d.begun.UTC().Format(clockLayout) + "-" + d.family + "-" + d.log
}

// label is what --log selects a folder or a branch by.
func (d *folder) label() string {
	if d.branch == "" {
		return d.name()
	}
	return d.name() + "@" + d.branch
}

func (d *folder) path() string { return escapeName(d.cluster) + "/" + d.name() }

func (d *folder) pathOf(f *file) string { return d.path() + "/" + f.name() }

// parseFolder is like parseFile, for the path of a folder.
func parseFolder(path string) (*folder, bool) {
	cluster, name, _ := strings.Cut(path, "/")
	fields := strings.Split(name, "-")
	if len(fields) != 3 || len(fields[1]) != 8 || len(fields[2]) != 8 {
		return nil, false
	}
	begun, _ := time.Parse(clockLayout, fields[0])
	d := &folder{cluster: unescapeName(cluster), begun: begun, family: fields[1], log: fields[2]}
	return d, escapeName(d.cluster) == cluster && d.name() == name
}

// escapeName turns a cluster's name into one element of a path. Each byte other than a letter, a digit or a
// dash becomes _ and two hex digits.
func escapeName(cluster string) string {
	if cluster == "" {
		return unnamed
	}
	var escaped []byte
	for _, c := range []byte(cluster) {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' {
			escaped = append(escaped, c)
		} else {
			escaped = fmt.Appendf(escaped, "_%02x", c)
		}
	}
	return string(escaped)
}

// unescapeName returns "" for unnamed, which isn't a valid escape.
func unescapeName(escaped string) string {
	name, _ := strconv.Unquote(`"` + strings.ReplaceAll(escaped, "_", `\x`) + `"`)
	return name
}

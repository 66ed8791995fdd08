package journal

import (
	"cmp"
	"fmt"
	"math"

	"github.com/hashicorp/raft"
)

// GapError is damage that no interrupted write explains, and that has cost entries, or hides whether it has.
// With any other damage, the log lacks at most what one interrupted record could have overwritten.
type GapError struct {
	Evidence error
	// Through is the last entry that the log has had, or [Unknown].
	Through uint64
}

// Unknown is the end of a gap that may have any length.
const Unknown = math.MaxUint64

func (e *GapError) Error() string { return e.Evidence.Error() }

// replay returns the entries in a file's data that follow the store's last entry, without a gap. damage is
// evidence that acknowledged entries may be missing. It completes the sentence "The journal …".
//
// A record is only begun once the one before it is synced. So after a power loss, only the newest record can
// be torn: a mix of its own sectors and those of the previous lap, all intact. It wasn't acknowledged, so it
// isn't damage. Anything else is. For example, these files have six pages, each shown as the record that its
// sectors name. Record 7 has two pages:
//
//	6  7  7  3  4  5   complete
//	6  7  2  3  4  5   7 is torn
//	6  7  2  8  4  5   damaged: 8 proves that 7 was acknowledged
func (l layout) replay(data []byte, last uint64) (entries []*raft.Log, damage error) {
	img := l.parse(data)
	for page := img.begin(); page < img.newest.end(); page++ {
		record, ok := img.entriesAt(page)
		if !ok {
			return entries, &GapError{fmt.Errorf("has a record on page %d that can't be decoded", page%l.pages), Unknown}
		}
		for _, e := range record {
			switch {
			case e.Index <= last: // it has moved to the store
			case e.Index == last+1:
				entries = append(entries, e)
				last++
			default:
				evidence := cmp.Or(img.damage, fmt.Errorf("has entry %d, but the log ends at entry %d", e.Index, last))
				return entries, &GapError{evidence, img.lastIndex()}
			}
		}
	}
	if !img.showsItsEnd() {
		return entries, &GapError{img.damage, Unknown}
	}
	return entries, img.damage
}

// checkUnused returns evidence if a file that the store doesn't expect has an entry after the store's last one.
// A file that was drained, or isn't in use yet, has none. So the store must have lost the generation.
func checkUnused(data []byte, pages, last uint64) (damage error) {
	if len(data) < SectorBytes {
		return nil
	}
	img := layout{generationOf(data), pages}.parse(data)
	if through := img.lastIndex(); through > last {
		return &GapError{fmt.Errorf("has entries after entry %d, but the log doesn't know this journal", last), through}
	}
	return nil
}

// image is the content of a file.
type image struct {
	layout
	data []byte
	// records has the record of each intact sector, by the sector's place. It's nil for other sectors.
	records []*extent
	// newest is the last record that was begun.
	newest extent
	// damage is the first sign of damage.
	damage error
}

// parse reads the header of each sector, and looks for damage. It corrects flipped bits in data.
func (l layout) parse(data []byte) *image {
	img := &image{layout: l, data: data, records: make([]*extent, l.pages*sectorsPerPage)}
	if size := int(l.pages) * pageBytes; len(data) != size {
		img.damage = fmt.Errorf("has %d bytes instead of %d", len(data), size)
	}
	for place := range min(len(img.records), len(data)/SectorBytes) {
		sector := img.sector(place)
		if !isIntact(sector) && l.correct(sector) {
			img.noteDamage(place, errChecksum) // nothing is lost, but the disk is faulty
		}
		record, err := l.decodeSector(sector, place)
		if err != nil {
			img.noteDamage(place, err)
			continue
		}
		img.records[place] = &record
		if record.first >= img.newest.first {
			img.newest = record
		}
	}
	// All pages before the newest record were synced, so none of them may be from the previous lap.
	for page := img.begin(); page < img.newest.first; page++ {
		for n := range sectorsPerPage {
			place := l.placeOf(page, n)
			if record := img.records[place]; record != nil && record.end() <= page {
				img.noteDamage(place, errOutdated)
			}
		}
	}
	return img
}

func (img *image) noteDamage(place int, reason error) {
	if img.damage == nil {
		img.damage = fmt.Errorf("has a sector at byte %d that %w", place*SectorBytes, reason)
	}
}

func (img *image) sector(place int) []byte { return img.data[place*SectorBytes:][:SectorBytes] }

// begin returns the number of the oldest page that no record has begun to overwrite.
func (img *image) begin() uint64 { return max(img.newest.end(), img.pages) - img.pages }

// showsItsEnd reports whether one interrupted write explains the unreadable pages after the newest record. It may
// garble all pages of its record, but it changes no others, and doesn't shorten the file.
func (img *image) showsItsEnd() bool {
	for n := range int(img.largestRecord()+1) * sectorsPerPage {
		place := img.placeOf(img.newest.end(), n)
		if img.records[place] != nil {
			return true
		}
		if place >= len(img.data)/SectorBytes {
			return false
		}
	}
	return false
}

// lastIndex returns the index of the last entry in a complete record, or 0.
func (img *image) lastIndex() (last uint64) {
	for page := img.begin(); page < img.newest.end(); page++ {
		if entries, _ := img.entriesAt(page); len(entries) > 0 {
			last = entries[len(entries)-1].Index
		}
	}
	return last
}

// entriesAt returns the entries of the record that begins on a page. There are none if no record begins there,
// or if a part of its body is missing. It returns false if a complete body is invalid.
func (img *image) entriesAt(page uint64) ([]*raft.Log, bool) {
	record := img.records[img.placeOf(page, 0)]
	if record == nil || record.first != page || record.pages() > img.pages {
		return nil, true
	}
	var body []byte
	// The sectors after the body don't matter here, so damage to them loses nothing.
	for n := 0; len(body) < record.length; n++ {
		place := img.placeOf(page, n)
		if found := img.records[place]; found == nil || *found != *record {
			return nil, true
		}
		body = append(body, img.sector(place)[headerBytes:]...)
	}
	return decodeBody(body[:record.length])
}

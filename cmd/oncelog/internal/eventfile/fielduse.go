package eventfile

import (
	"errors"
	"fmt"
)

// fieldUse follows whether the lines of a log file have the field that a flag names. A log mixes
// formats, so single lines may lack the field. If all of them do, the flag is probably misspelled.
type fieldUse struct {
	// flag names the field, and instead is what a line gets without it.
	flag, instead string
	// used and unused count the lines with and without a usable value.
	used, unused int
	// firstMiss explains why the first JSON line without a usable value has none.
	firstMiss error
}

// plainLines is how many lines of plain text may precede the first use of a field without a warning.
// Many programs print a banner before their JSON.
const plainLines = 100

// note counts a line. err is why it has no usable value, or nil.
func (u *fieldUse) note(found *findings, line int, isJSON bool, err error) {
	if err == nil {
		u.used++
		return
	}
	u.unused++
	if u.unused == plainLines {
		u.warnIfUnused(found)
	}
	if !isJSON {
		return
	}
	if u.firstMiss == nil {
		u.firstMiss = &LineError{Line: line, Err: err}
	}
	// Once the field has appeared, its name is right, and only an unusable value is worth a warning.
	if u.used == 0 || !errors.As(err, new(missingError)) {
		found.warn(u.flag, "%s has no effect on line %d, so such a line gets %s: %v", u.flag, line, u.instead, err)
	}
}

func (u *fieldUse) warnIfUnused(found *findings) {
	if u.used == 0 && u.unused > 0 {
		found.warn(u.flag, "%s has no effect so far, so each line gets %s: no line is a JSON object", u.flag, u.instead)
	}
}

// unusedError returns an error if a log has had JSON lines, but none with a usable value. They would keep the wrong id
// or time permanently.
func (u *fieldUse) unusedError() error {
	if u.used > 0 || u.firstMiss == nil {
		return nil
	}
	return fmt.Errorf("%s has no effect on any line; correct the flag, or leave it out: %w",
		u.flag, u.firstMiss)
}

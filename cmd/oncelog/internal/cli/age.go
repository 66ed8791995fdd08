package cli

import (
	"time"

	"github.com/oncelog/oncelog/internal/english"
)

// MaxCounting is how long counting may delay a setting that removes data, which someone may need for a full disk.
const MaxCounting = 10 * time.Second

// AgeInWords returns an age in the largest unit that divides it, such as "90 minutes".
func AgeInWords(age time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case age%day == 0:
		return english.Count(age/day, "day")
	case age%time.Hour == 0:
		return english.Count(age/time.Hour, "hour")
	case age%time.Minute == 0:
		return english.Count(age/time.Minute, "minute")
	}
	return english.Count(age/time.Second, "second")
}

package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/internal/english"
)

// MaxCounting is how long counting may delay a setting that removes data, which someone may need for a full disk.
const MaxCounting = 10 * time.Second

// scriptPatience is how long a script on a terminal waits for an answer.
const scriptPatience = 10 * time.Second

// Risk is what speaks against a setting that removes old data.
type Risk int

const (
	// Harmless means that nothing does.
	Harmless Risk = iota
	// Doubtful means that the age is short, or that the effect can't be counted.
	Doubtful
	// Removing means that the setting removes data now.
	Removing
)

// ConfirmRisk asks if a setting could be a costly mistake. It never blocks a script. what names the setting.
func ConfirmRisk(ctx context.Context, c *console.Console, risk Risk, what string) error {
	switch {
	case risk == Harmless:
		return nil
	case c.WasTyped():
		return c.Confirm(ctx, "Continue? [y/N]", "y", "Y", "yes")
	case risk != Removing || !c.IsForeground():
		return nil
	}
	// A person may be watching the script, or may have typed the command after a wrapper such as "go run".
	asking, cancel := context.WithTimeout(ctx, scriptPatience)
	defer cancel()
	question := fmt.Sprintf("Without an answer, %s is set in %.0f s. Continue? [y/N]", what, scriptPatience.Seconds())
	err := c.Confirm(asking, question, "y", "Y", "yes")
	if asking.Err() != nil && ctx.Err() == nil {
		return nil
	}
	return err
}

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

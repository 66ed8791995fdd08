package flagtype

import (
	"time"

	"github.com/oncelog/oncelog"
)

// Delay is a flag with an [oncelog.ConsumerSettings.Delay].
type Delay time.Duration

// Type implements [pflag.Value].
func (*Delay) Type() string { return "duration" }

// String implements [pflag.Value].
func (d *Delay) String() string { return DurationText(max(time.Duration(*d), 0)) }

// Set implements [pflag.Value].
func (d *Delay) Set(text string) error {
	// Zero would keep an existing consumer's delay.
	if parsed, err := time.ParseDuration(text); err == nil && parsed == 0 {
		*d = Delay(oncelog.NoDelay)
		return nil
	}
	return Seconds((*time.Duration)(d)).Set(text)
}

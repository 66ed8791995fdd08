package definitions

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
)

// key binds the name of a setting to its field. The same keys read a file, print one, describe differences, and declare
// the flags of consumers and meters.
type key struct {
	name string
	// field is a pointer, whose type decides on the syntax. A zero value means that the key is omitted.
	field any
	// help is the flag's help text. Without it, the command declares the flag itself.
	help string
	// role only applies to consumers.
	role role
}

// role tells a plan what to do with a setting of an existing consumer.
type role int

const (
	// adjusts is for a setting that can change, and stays if a file omits it.
	adjusts role = iota
	// selects is for a setting that selects events. A file has the whole selection.
	selects
	// fixed is for a setting that can't change.
	fixed
)

// These types have a syntax of their own.
type (
	// conditions may contain commas.
	conditions []string
	// attempts writes [oncelog.NoLimit] as 0.
	attempts int
	// amounts are exact decimal numbers.
	amounts []string
	// emptyList is only printed. Unlike an omitted list, it clears the cluster's.
	emptyList struct{}
)

func consumerKeys(s *oncelog.ConsumerSettings) []key {
	return []key{
		{name: "topic", field: (*[]string)(&s.Topics), role: selects, help: cli.TopicHelp},
		{name: "source", field: &s.Source, role: selects, help: "only events from this source"},
		{
			name: "where", field: (*conditions)(&s.Where), role: selects,
			help: "only events that meet a `condition`, such as level=error or 'status>=500'; repeat it for more",
		},
		{
			name: "key", field: &s.Key, role: fixed,
			help: "process events with the same key in order: source, topic, " +
				"or a part of the payload such as /payload/customer_id (default event_id, which promises no order)",
		},
		{name: "lanes", field: &s.Lanes, role: fixed, help: "how many events all workers can process at the same time, 1 to 256 (default 16)"},
		{name: "lease", field: &s.Lease, help: "how long a worker can be silent before other workers get its events (default 30s)"},
		{
			name: "attempts", field: (*attempts)(&s.MaxAttempts),
			help: "how often an event can fail before it becomes a dead letter, 1 to 100, or 0 for no limit (default no limit for a new consumer)",
		},
		{
			name: "delay", field: (*flagtype.Delay)(&s.Delay),
			help: "deliver each event this long after it was stored, up to 365d; 0 removes the delay",
		},
		{
			name: "after", field: (*flagtype.Position)(&s.After),
			help: "where a new consumer starts: after this position, or last for new events only (default the oldest event)",
		},
	}
}

// consumerDefaults has the defaults that aren't zero, of the settings with the role adjusts.
var consumerDefaults = oncelog.ConsumerSettings{Lease: oncelog.DefaultLease, MaxAttempts: oncelog.NoLimit}

// AliasHelp describes the flag for a meter's aliases.
const AliasHelp = "other `names` for an amount, as in usd=cost, which counts cost as usd"

func meterKeys(m *oncelog.Meter) []key {
	return []key{
		{name: "topic", field: (*[]string)(&m.Topics), help: "count the events of these topics, or of topics with a prefix, such as 'usage.*'"},
		{name: "where", field: (*conditions)(&m.Where), help: "only count events that meet a `condition`, such as 'status<400'; repeat it for more"},
		{name: "sum", field: &m.Sum, help: "the `field` to add up (default: only count)"},
		{name: "also-sum", field: &m.Also.Sum, help: "further `fields` to add up"},
		{name: "min", field: &m.Also.Min, help: "keep the least number in these `fields`"},
		{name: "max", field: &m.Also.Max, help: "keep the greatest number in these `fields`"},
		{name: "avg", field: &m.Also.Avg, help: "keep the mean of these `fields`"},
		{name: "last", field: &m.Also.Last, help: "keep the latest number in these `fields`, by timestamp"},
		{name: "alias", field: &m.Aliases, help: AliasHelp},
		{name: "by", field: &m.By, help: "one total for each value of these `fields`"},
		{
			name: "window", field: &m.Window,
			help: "one total for each minute, hour, day, week, month, year, or duration such as 6h (default: one for all time)",
		},
		{name: "zone", field: &m.Zone, help: "time zone for --window or for statements, such as Europe/Berlin (default UTC)"},
		{name: "keep", field: &m.Keep, help: "remove a row once its window has been over for this `duration`, such as 2h or 90d"},
		{name: "grants", field: &m.Grants, help: "keep balances, whose allowances and credit come from this `topic`"},
		{name: "after", field: &m.After},
	}
}

func thresholdKeys(t *oncelog.Thresholds) []key {
	return []key{
		{name: "notices", field: &t.Notices},
		{name: "percent", field: (*amounts)(&t.Percent)},
		{name: "total", field: (*amounts)(&t.Total)},
		{name: "balance", field: (*amounts)(&t.Balance)},
		{name: "of", field: &t.Of},
	}
}

func ruleKeys(r *oncelog.RetentionRule) []key {
	return []key{
		{name: "max-age", field: &r.MaxAge},
		{name: "max-events", field: &r.MaxEvents},
		{name: "max-bytes", field: (*flagtype.Size)(&r.MaxBytes)},
		{name: "keep-keys", field: &r.KeepKeys},
		{name: "forever", field: &r.Forever},
	}
}

// keyNames translates the API's names of fields.
var keyNames = strings.NewReplacer(
	"/topics", "/topic", "/aliases", "/alias", "/also/sum", "/also-sum", "/also/", "/",
	"_seconds", "", "max_attempts", "attempts",
	"max_age_seconds", "max-age", "max_events", "max-events", "max_bytes", "max-bytes", "keep_keys_seconds", "keep-keys",
	"a whole number of at least 60", "at least 1m", "1 to 3600", "1s to 1h")

// KeyOf returns the key, which is also the flag, for the pointer of an [oncelog.FieldError].
func KeyOf(pointer string) string {
	key, _, _ := strings.Cut(strings.TrimPrefix(keyNames.Replace(pointer), "/"), "/")
	return key
}

// DeclareConsumer declares a flag for each setting of a consumer. --attempts 0 leaves its field 0.
func DeclareConsumer(flags *pflag.FlagSet, s *oncelog.ConsumerSettings) {
	declare(flags, consumerKeys(s))
}

// DeclareMeter declares a flag for each setting of a meter, except After.
func DeclareMeter(flags *pflag.FlagSet, m *oncelog.Meter) { declare(flags, meterKeys(m)) }

// ConsumerFlags returns the names of the flags that [DeclareConsumer] declares.
func ConsumerFlags() []string {
	return cli.NamesOf(consumerKeys(new(oncelog.ConsumerSettings)), func(k key) string { return k.name })
}

func declare(flags *pflag.FlagSet, keys []key) {
	for _, k := range keys {
		if k.help == "" {
			continue
		}
		switch field := k.field.(type) {
		case *string:
			flags.StringVar(field, k.name, "", k.help)
		case *[]string:
			declareList(flags, field, k)
		case *conditions:
			flags.StringArrayVar((*[]string)(field), k.name, nil, k.help)
		case *int:
			flags.IntVar(field, k.name, 0, k.help)
		case *attempts:
			flags.IntVar((*int)(field), k.name, 0, k.help)
		case *time.Duration:
			flagtype.SecondsVar(flags, field, k.name, k.help)
		default:
			flags.Var(field.(pflag.Value), k.name, k.help)
		}
	}
}

func declareList(flags *pflag.FlagSet, field *[]string, k key) {
	switch k.name {
	case "topic":
		flagtype.ListVarP(flags, field, k.name, "t", k.help)
	case "by", "also-sum", "min", "max", "avg", "last":
		flagtype.FieldsVar(flags, field, k.name, k.help)
	default:
		flagtype.ListVar(flags, field, k.name, k.help)
	}
}

// ShowConsumer calls show with each row of a table of a consumer's settings. It leaves out settings that aren't set.
func ShowConsumer(s *oncelog.ConsumerSettings, show func(label, text string)) {
	show("topics", strings.Join(topicsOf(*s), " "))
	for _, k := range consumerKeys(s) {
		switch field := k.field.(type) {
		case *conditions:
			for _, condition := range *field {
				show(k.name, condition)
			}
		case *attempts:
			show(k.name, attemptsText(int(*field)))
		case *string:
			if *field != "" {
				show(k.name, *field)
			}
		default:
			if k.name != "topic" && k.text() != "" {
				show(k.name, strings.Trim(k.text(), `"`))
			}
		}
	}
}

func attemptsText(n int) string {
	if n <= 0 || n > oncelog.MaxAttempts {
		return "until the event is done"
	}
	return fmt.Sprint(n)
}

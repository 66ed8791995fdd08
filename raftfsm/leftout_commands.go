package raftfsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// repeat adds the command to the text of an operation in a batch.
func (l *LeftOut) repeat(o *Operation, text string, batch []Operation) LeftOutChange {
	c := LeftOutChange{Text: text}
	switch o.Code { // check has accepted the argument, so decoding can't fail
	case EraseEvents:
		c.Args = eraseCommand(o.requestedErasure(), l.store.LastID())
	case PutToken:
		c.Args = tokenCommand(o.Argument)
	case RemoveToken:
		c.Args = commandLine("token revoke", nil, fmt.Sprintf("%08x", o.Subject))
	case SetSchema:
		topic, document, _ := decodeSchema(o.Argument)
		c.Args = commandLine("schema remove", nil, topic)
		if len(document) > 0 {
			c.Args = commandLine("schema set", nil, topic, "-")
			c.Input = string(document)
		}
	case SetRetention:
		rule, _, _ := decodeRule(o.Argument)
		c.Args = ruleCommand(rule)
	case CreateMeter:
		m, _ := meter.Decode(0, o.Argument)
		c.Args = meterCommand(m.Meter)
	case RemoveMeter:
		if m := l.meters.Numbered(o.Subject); m != nil {
			c.Args = commandLine("meter remove", nil, m.Name)
		}
	case ChangeMeter:
		if m := l.meters.Numbered(o.Subject); m != nil {
			c.Args = commandLine("meter change", changeFlags(o.meterChange()), m.Name)
		}
	case SetKeep:
		if m := l.meters.Numbered(o.Subject); m != nil {
			c.Args = commandLine("meter keep", nil, m.Name, o.keepText())
		}
	case SetThresholds, SetNewRules:
		if m := l.meters.Numbered(o.Subject); m != nil {
			c.Args = commandLine("meter thresholds", thresholdFlags(o), m.Name)
		}
	case ForgetRows:
		c.Args = forgetCommand(l.meters.Numbered(o.Subject), batch)
		if c.Args != nil {
			c.Text += "; fill in VALUE, which the log doesn't keep"
		}
	case DeleteConsumer:
		d, _ := consumer.DecodeDelete(o.Argument)
		c.Args = commandLine("consumers remove", nil, d.Name)
	default:
	}
	return c
}

func commandLine(command string, flags []string, names ...string) []string {
	if len(names) > 0 && strings.HasPrefix(names[0], "-") {
		return slices.Concat(strings.Fields(command), flags, []string{"--"}, names)
	}
	return slices.Concat(strings.Fields(command), names, flags)
}

// flagFor repeats a flag for each value that isn't zero.
func flagFor[T comparable](name string, values ...T) (words []string) {
	var zero T
	for _, value := range values {
		if value != zero {
			words = append(words, "--"+name, fmt.Sprint(value))
		}
	}
	return words
}

// listFlag is flagFor for a flag that splits its value like a row of CSV.
func listFlag(name string, items []string) (words []string) {
	for _, item := range items {
		if strings.ContainsAny(item, `," `) {
			item = `"` + strings.ReplaceAll(item, `"`, `""`) + `"`
		}
		words = append(words, "--"+name, item)
	}
	return words
}

// eraseCommand leaves out the positions after the restored log's last one, because other events will get them.
func eraseCommand(e ErasurePlan, last uint64) []string {
	restored := slices.DeleteFunc(e.Events, func(event store.ErasedEvent) bool { return event.ID > last })
	if len(restored) == 0 && !e.Expired {
		return nil
	}
	flags := flagFor("reason", e.Reason)
	if e.Expired {
		flags = append(flags, "--expired")
	}
	return commandLine("erase", flags, rangesOf(restored, len(restored))...)
}

func tokenCommand(data []byte) []string {
	var t struct {
		Name, Expires string
		Can, Topics   []string
		Rate          int
	}
	if json.Unmarshal(data, &t) != nil {
		return nil
	}
	flags := slices.Concat(flagFor("can", t.Can...), listFlag("topic", t.Topics), flagFor("rate", t.Rate), flagFor("expires", t.Expires))
	return commandLine("token create", flags, t.Name)
}

func ruleCommand(r oncelog.RetentionRule) []string {
	var topic []string
	if r.Topic != "" {
		topic = []string{r.Topic}
	}
	flags := slices.Concat(flagFor("max-age", r.MaxAge), flagFor("max-events", r.MaxEvents), flagFor("max-bytes", r.MaxBytes))
	flags = append(flags, flagFor("keep-keys", r.KeepKeys)...)
	if r.Forever {
		flags = append(flags, "--forever")
	}
	if len(flags) == 0 {
		return commandLine("retention remove", nil, topic...)
	}
	return commandLine("retention set", flags, topic...)
}

func meterCommand(m oncelog.Meter) []string {
	// Next to a long keep, the nodes would take a window such as 2m for months.
	if length, err := time.ParseDuration(m.Window); err == nil && length < time.Hour && m.Keep != "" {
		m.Window = fmt.Sprintf("%.0fs", length.Seconds())
	}
	flags := slices.Concat(listFlag("topic", m.Topics), flagFor("where", m.Where...), flagFor("sum", m.Sum),
		listFlag("by", m.By), flagFor("window", m.Window), flagFor("zone", m.Zone), flagFor("grants", m.Grants))
	flags = slices.Concat(flags, listFlag("also-sum", m.Also.Sum), listFlag("min", m.Also.Min),
		listFlag("max", m.Also.Max), listFlag("avg", m.Also.Avg), listFlag("last", m.Also.Last), flagFor("keep", m.Keep))
	flags = append(flags, listFlag("alias", m.Aliases)...)
	if m.After != nil {
		flags = append(flags, "--after", fmt.Sprint(*m.After))
	}
	return commandLine("meter create", flags, m.Name)
}

func changeFlags(c oncelog.MeterChange) []string {
	flags := slices.Concat(listFlag("topic", c.Topics), flagFor("where", c.Where...), listFlag("alias", c.Aliases))
	if c.Where != nil && len(c.Where) == 0 {
		flags = append(flags, "--where", "")
	}
	if c.Aliases != nil && len(c.Aliases) == 0 {
		flags = append(flags, "--alias", "")
	}
	switch {
	case c.Protected == nil:
		return flags
	case *c.Protected:
		return append(flags, "--protect")
	}
	return append(flags, "--protect=false")
}

func thresholdFlags(o *Operation) []string {
	t := o.thresholds()
	if t.IsZero() {
		return []string{"--off"}
	}
	flags := slices.Concat(flagFor("notices", t.Notices), flagFor("percent", t.Percent...), flagFor("total", t.Total...),
		flagFor("balance", t.Balance...), flagFor("of", t.Of))
	if o.Code == SetNewRules { // the restored log may have the same values with the old rules
		flags = append(flags, "--new-rules")
	}
	return flags
}

// forgetCommand needs the last batch of a request, which ends with a [NewScope] and a [NewErasureNote].
func forgetCommand(m *meter.Meter, batch []Operation) []string {
	n := len(batch)
	if m == nil || n < 2 || batch[n-2].Code != ForgetRows || batch[n-1].Code != EraseEvents {
		return nil
	}
	var flags []string
	for _, field := range scopeOfRows(m, append(meter.PrefixOf(m.Number), batch[n-2].Argument...)).Fields {
		flags = append(flags, "--where", field+"=VALUE")
	}
	if flags == nil {
		return nil
	}
	note, _ := decodeErasure(batch[n-1].Argument)
	_, reason, _ := strings.Cut(note.Reason, "; ")
	return commandLine("meter forget", append(flags, flagFor("reason", reason)...), m.Name)
}

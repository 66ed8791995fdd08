package archive

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm"
)

// This file spells the commands that a restore prints for the changes that it leaves out.

// spell returns a change with the line for a shell that repeats it, if there is one. last is the last restored position.
func spell(c raftfsm.LeftOutChange, last uint64) Change {
	args := argumentsFor(c.Request, last)
	if args == nil {
		return Change{Text: c.Text}
	}
	change := Change{Text: c.Text, Command: "oncelog " + shellwords.Join(args)}
	if r, ok := c.Request.(raftfsm.SchemaRequest); ok && r.Document != "" {
		change.Command = "printf %s " + shellwords.Quote(r.Document) + " | " + change.Command
	}
	if _, ok := c.Request.(raftfsm.ForgetRequest); ok {
		change.Text += "; fill in VALUE, which the log doesn't keep"
	}
	return change
}

func argumentsFor(request any, last uint64) []string {
	switch r := request.(type) {
	case oncelog.Erasure:
		return eraseCommand(r, last)
	case raftfsm.TokenRequest:
		// Releases up to 0.14.0 stored topics with the right admin, which the nodes now reject.
		if slices.Contains(r.Can, "admin") {
			r.Topics = nil
		}
		flags := slices.Concat(flagFor("can", r.Can...), listFlag("topic", r.Topics), flagFor("rate", r.Rate), flagFor("expires", r.Expires))
		return commandLine("token create", flags, r.Name)
	case raftfsm.RevocationRequest:
		return commandLine("token revoke", nil, fmt.Sprintf("%08x", r.Token))
	case raftfsm.SchemaRequest:
		if r.Document == "" {
			return commandLine("schema remove", nil, r.Topic)
		}
		return commandLine("schema set", nil, r.Topic, "-")
	case oncelog.RetentionRule:
		return ruleCommand(r)
	case oncelog.Meter:
		return meterCommand(r)
	case raftfsm.MeterRemovalRequest:
		return commandLine("meter remove", nil, r.Meter)
	case raftfsm.MeterChangeRequest:
		return commandLine("meter change", changeFlags(r.MeterChange), r.Meter)
	case raftfsm.KeepRequest:
		return commandLine("meter keep", nil, r.Meter, r.Keep)
	case raftfsm.ThresholdsRequest:
		return commandLine("meter thresholds", thresholdFlags(r), r.Meter)
	case raftfsm.ForgetRequest:
		return forgetCommand(r)
	case raftfsm.ConsumerRemovalRequest:
		return commandLine("consumers remove", nil, r.Consumer)
	}
	return nil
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
func eraseCommand(e oncelog.Erasure, last uint64) []string {
	restored := slices.DeleteFunc(slices.Clone(e.IDs), func(id uint64) bool { return id > last })
	if len(restored) == 0 && !e.Expired {
		return nil
	}
	flags := flagFor("reason", e.Reason)
	if e.Expired {
		flags = append(flags, "--expired")
	}
	return commandLine("erase", flags, raftfsm.RangesOf(restored)...)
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

func thresholdFlags(t raftfsm.ThresholdsRequest) []string {
	if t.IsZero() {
		return []string{"--off"}
	}
	flags := slices.Concat(flagFor("notices", t.Notices), flagFor("percent", t.Percent...), flagFor("total", t.Total...),
		flagFor("balance", t.Balance...), flagFor("of", t.Of))
	if t.NewRules { // the restored log may have the same values with the old rules
		flags = append(flags, "--new-rules")
	}
	return flags
}

func forgetCommand(r raftfsm.ForgetRequest) []string {
	var flags []string
	for _, field := range r.Fields {
		flags = append(flags, "--where", field+"=VALUE")
	}
	return commandLine("meter forget", append(flags, flagFor("reason", r.Reason)...), r.Meter)
}

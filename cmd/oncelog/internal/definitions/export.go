package definitions

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Export returns a cluster's definitions as a file. It has no positions, so it fits any cluster.
func Export(ctx context.Context, log *client.Client) (string, error) {
	s, err := readDefinitions(ctx, log)
	if err != nil {
		return "", err
	}
	return s.text(), nil
}

func (s *state) text() string {
	var tables []string
	for _, schema := range s.schemas {
		tables = append(tables, header(kindSchema, schema.Topic)+"\njson = "+schemaText(schema.Document)+"\n")
	}
	for _, m := range s.meters {
		keys := append(meterKeys(s.exported(m.Meter)), protectionKeys(&m.Protected)...)
		// Omitted conditions stay, so a check wouldn't notice if someone added one. Omitted aliases stay too,
		// but few meters have any, so the file doesn't list an empty key for them.
		if len(m.Where) == 0 {
			find(keys, func(k key) bool { return k.name == "where" }).field = &emptyList{}
		}
		tables = append(tables, tableText(keys, kindMeter, m.Name))
		if !m.Thresholds.IsZero() {
			tables = append(tables, tableText(thresholdKeys(&m.Thresholds), kindMeter, m.Name, thresholdsKey))
		}
	}
	for _, c := range s.consumers {
		c.Topics = topicsOf(c.ConsumerSettings)
		tables = append(tables, tableText(consumerKeys(&c.ConsumerSettings), kindConsumer, c.Name))
	}
	for _, r := range s.rules {
		keys := ruleKeys(&r)
		if age := flagtype.DurationText(r.MaxAge); query.CheckRuleMinutes(age, "") != nil {
			find(keys, func(k key) bool { return k.name == "max-age" }).field = new(query.InSeconds(age))
		}
		text := tableText(keys, kindRule, ruleName(r))
		if r.Validate() != nil { // Earlier versions accepted a * as part of a topic's name.
			text = fmt.Sprintf("# The rule for the one topic %s is left out, because a * can now only end a prefix.\n", quote(r.Topic))
		}
		tables = append(tables, text)
	}
	return strings.Join(tables, "\n")
}

func (s *state) exported(m oncelog.Meter) *oncelog.Meter {
	if m.Zone == "UTC" {
		m.Zone = ""
	}
	if m.Window != "" { // An omitted keep stays, so a check wouldn't notice if someone set one.
		m.Keep = cmp.Or(m.Keep, oncelog.KeepForever)
	}
	if query.CheckWindow(&m) != nil {
		m.Window = query.InSeconds(m.Window)
	}
	if query.CheckKeepMinutes(&m, m.Keep) != nil {
		m.Keep = query.InSeconds(m.Keep)
	}
	sharesGrants := func(other oncelog.MeterStatus) bool { return other.Name != m.Name && other.Grants == m.Grants }
	if m.IsBalance() && slices.ContainsFunc(s.meters, sharesGrants) {
		m.After = new(uint64)
	}
	return &m
}

func tableText(keys []key, path ...string) string {
	lines := []string{header(path...)}
	for _, k := range keys {
		if text := k.text(); text != "" {
			lines = append(lines, k.name+" = "+text)
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// schemaText returns a schema as a TOML string, which is indented and has no escapes if that is possible.
func schemaText(document []byte) string {
	text := string(document)
	if strings.Contains(text, "'''") || strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return quote(text)
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, document, "", "  "); err == nil && indented.Len() <= oncelog.MaxSchemaBytes {
		text = indented.String()
	}
	return "'''\n" + text + "\n'''"
}

package definitions

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/node/schema"
)

func (p *Plan) planSchema(s listed[oncelog.Schema]) {
	action := Create
	if has := find(p.state.schemas, func(has oncelog.Schema) bool { return has.Topic == s.name }); has != nil {
		if isSameJSON(decodeJSON(has.Document), decodeJSON(s.want.Document)) {
			return
		}
		action = Change
	}
	if err := schema.Vet(s.want.Document); err != nil {
		p.refuse(s.table, "", "%v", err)
	}
	p.add(s.table, Step{Action: action, sets: s.want})
}

// decodeJSON decodes a valid schema without rounding its numbers.
func decodeJSON(document []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(document))
	d.UseNumber()
	_ = d.Decode(&value)
	return value
}

func isSameJSON(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, isSameJSON)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, isSameJSON)
	case json.Number:
		b, _ := b.(json.Number)
		x, isNumber := new(big.Rat).SetString(a.String())
		y, isNumberToo := new(big.Rat).SetString(b.String())
		return isNumber && isNumberToo && x.Cmp(y) == 0
	}
	return a == b
}

// trySchemas marks the schemas that reject recent events as losses, because their publishers would start to fail.
func (p *Plan) trySchemas(ctx context.Context, log *client.Client) error {
	all := slices.Clone(p.state.schemas)
	for _, s := range p.file.schemas {
		all = append(all, s.want)
	}
	for _, s := range p.file.schemas {
		step := stepOf[oncelog.Schema](p, s.name)
		if step == nil {
			continue
		}
		plan, err := preview.Schema(ctx, log, s.want, all)
		if err != nil {
			return fmt.Errorf("trying the schema of %s: %w", s.name, err)
		}
		p.addWarnings(s.table, plan.Warnings)
		step.Loss = plan.Loss
		step.Detail = describeTrials(s.name, plan)
	}
	return nil
}

func describeTrials(name string, plan preview.SchemaPlan) string {
	checked, rejected := plan.Newest.Checked+plan.Older.Checked, plan.Mismatches()
	recent := english.Count(checked, "recent event")
	switch {
	case checked == 0:
		return ""
	case len(rejected) == 0:
		return "accepts " + recent
	}
	example := fmt.Sprint("event ", rejected[0].ID)
	if rejected[0].Topic != name {
		example += " in " + rejected[0].Topic
	}
	return fmt.Sprintf("rejects %s of %s, such as %s: %s", english.Number(uint64(len(rejected))), recent, example, rejected[0].Problem)
}

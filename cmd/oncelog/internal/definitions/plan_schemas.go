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
	for _, w := range schema.Warnings(s.want.Document) {
		p.warn(s.table, "", "%s", w)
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
	for i := range p.Steps {
		step := &p.Steps[i]
		s, ok := step.sets.(oncelog.Schema)
		if !ok {
			continue
		}
		compiled, err := schema.Compile(s.Document)
		if err != nil {
			return err
		}
		var rejected []string
		newest, older, err := preview.Schema(ctx, log, s.Topic, compiled, all, func(r preview.Mismatch) {
			event := fmt.Sprint("event ", r.ID)
			if r.Topic != s.Topic {
				event += " in " + r.Topic
			}
			rejected = append(rejected, event+": "+r.Problem)
		})
		checked := newest + older
		switch recent := english.Count(checked, "recent event"); {
		case err != nil:
			return fmt.Errorf("trying the schema of %s: %w", s.Topic, err)
		case len(rejected) > 0:
			step.Loss = true
			step.Detail = fmt.Sprintf("rejects %s of %s, such as %s", english.Number(uint64(len(rejected))), recent, rejected[0])
		case checked > 0:
			step.Detail = "accepts " + recent
		}
	}
	return nil
}

package otlp

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/shipment"
)

// The specification allows only names such as resourceLogs, and tells receivers to ignore all
// others. Names such as resource_logs are accepted too, as in the Collector: ignoring them would
// confirm records without storing them.

// jsonRequest reads an ExportLogsServiceRequest in JSON.
func (d *decoder) jsonRequest(body []byte) error {
	var in shipment.Reader
	in.Open(body)
	t := &translator{in: &in}
	scopes := jsonGroup{
		"scope", "logRecords", "log_records", (*translator).scope, d.setScope, &d.scopeFault, func() error {
			fault, err := t.translate((*translator).record)
			switch {
			case err != nil:
				return err
			case fault != nil:
				return d.shipment.Reject(oncelog.Key{}, fault)
			}
			return d.addRecord(t.out)
		},
	}
	resources := jsonGroup{
		"resource", "scopeLogs", "scope_logs", (*translator).resource, d.setResource, &d.resourceFault,
		func() error { return scopes.read(t) },
	}

	err := in.Members(func(name []byte) error {
		if string(name) != "resourceLogs" && string(name) != "resource_logs" {
			return in.SkipValue()
		}
		return in.Elements(func() error { return resources.read(t) })
	})
	switch {
	case errors.Is(err, shipment.ErrKind):
		return fmt.Errorf("%w: %w, near byte %d", shipment.ErrMalformed, err, in.InputOffset())
	case isSyntaxError(err), err == nil && !in.AtEnd():
		return fmt.Errorf("%w: invalid JSON near byte %d", shipment.ErrMalformed, in.InputOffset())
	}
	return err
}

func isSyntaxError(err error) bool {
	_, ok := errors.AsType[*jsontext.SyntacticError](err)
	return ok || errors.Is(err, io.EOF)
}

// jsonGroup reads a ResourceLogs or a ScopeLogs.
type jsonGroup struct {
	// header is the name of the resource or the scope. items and itemsAlias are the names of the list.
	header, items, itemsAlias string
	headerField               fieldFunc
	setHeader                 func(message []byte)
	// headerFault is where setHeader keeps the reason why the header can't be used.
	headerFault *error
	item        func() error
}

func (g *jsonGroup) read(t *translator) error {
	in, hasHeader := t.in, false
	// early is a list that came before the header, and has to wait for it.
	var early jsontext.Value
	g.setHeader(nil)
	err := in.Members(func(name []byte) (err error) {
		switch {
		case string(name) == g.header:
			fault, err := t.translate(g.headerField)
			g.setHeader(t.out)
			hasHeader = true
			*g.headerFault = cmp.Or(fault, *g.headerFault)
			return err
		case string(name) != g.items && string(name) != g.itemsAlias:
			return in.SkipValue()
		case hasHeader:
			early = nil
			return in.Elements(g.item)
		}
		early, err = in.ReadValue()
		return err
	})
	if err != nil || early == nil {
		return err
	}
	t.in = new(shipment.Reader)
	defer func() { t.in = in }()
	t.in.Open(early)
	return t.in.Elements(g.item)
}

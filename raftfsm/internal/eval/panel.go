package eval

// Panel reads an event for several meters, with one pass over its payload. The zero Panel has no gauges. It isn't safe
// for concurrent use.
type Panel struct {
	gauges []*Gauge
	// shared finds the fields of all gauges. slots has a list for each gauge, which maps its slots to those of shared.
	shared lookup
	slots  [][]int
	// event is the current event, and isLoaded means that shared has its values.
	event    *Event
	isLoaded bool
}

// NewPanel returns a panel for some gauges, which can still be used on their own.
func NewPanel(gauges []*Gauge) Panel {
	fields, slots := new(fieldSet), make([][]int, len(gauges))
	for i, g := range gauges {
		for _, f := range g.plan.fields.list {
			slots[i] = append(slots[i], fields.add(f))
		}
	}
	return Panel{gauges: gauges, shared: newLookup(fields), slots: slots}
}

// SetEvent makes an event the current one. Its payload is only read once a gauge needs it.
func (p *Panel) SetEvent(e *Event) {
	p.event = e
	p.isLoaded = false
}

// Read is [Gauge.Read] for the current event and the gauge at index i.
func (p *Panel) Read(i int, r *Reading) bool {
	if !p.isLoaded {
		p.shared.load(p.event)
		p.isLoaded = true
	}
	g := p.gauges[i]
	g.filter.scratch = g.filter.scratch[:0]
	for own, shared := range p.slots[i] {
		g.filter.values[own] = p.shared.values[shared]
	}
	return g.readLoaded(p.event, r)
}

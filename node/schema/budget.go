package schema

// A step is roughly 10 ns of work.
const (
	// stepsPerPayload and stepsPerByte are what a payload gets unless its request is large.
	stepsPerPayload = 100_000
	stepsPerByte    = 48
	// maxSteps limits each of these two parts for a whole request. It must leave the full amounts to
	// the 1,000 lines that a stream publishes together. Otherwise, the result for a line would depend
	// on how many others were waiting.
	maxSteps = 100_000_000
)

// Budget divides the steps of one request among its payloads. Each payload has its own share, so a
// costly payload can't make another one invalid.
type Budget struct{ perPayload, perByte int }

// NewBudget returns the budget of a request, given the number of payloads to check and their total
// size.
func NewBudget(payloads, bytes int) Budget {
	return Budget{min(stepsPerPayload, maxSteps/max(payloads, 1)), min(stepsPerByte, maxSteps/max(bytes, 1))}
}

// stepsFor returns a payload's share. The quick path and the library each get it once.
func (b Budget) stepsFor(payload []byte) int { return b.perPayload + b.perByte*len(payload) }

// exceeded describes a payload that has used up its share.
func (b Budget) exceeded() string {
	const detail = "takes too many steps to check against the schema; "
	if b != NewBudget(1, 1) {
		return detail + "send fewer events per request, or simplify the schema"
	}
	return detail + "simplify the payload or the schema"
}

// meter counts the steps of one check.
type meter struct {
	left int
	// visit is the cost of applying one subschema to one value.
	visit int
}

// outOfSteps is the panic that ends a check. The library would treat an error as a mismatch, and
// continue with the next alternative.
type outOfSteps struct{}

func (m *meter) spend(steps int) {
	m.left -= steps
	if m.left < 0 {
		panic(outOfSteps{})
	}
}

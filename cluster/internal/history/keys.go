package history

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/oncelog/oncelog"
)

// keyState is the state of one key in the log. id is 0 while it's unknown, because the event was
// stored but no response has included its id.
type keyState struct {
	present bool
	refused bool
	id      uint64
	payload byte
	// holder was granted the last hold, and hasn't released it. From until on, the hold may have ended.
	holder string
	until  time.Duration
}

// keyModel models the log for a single key: the key is absent until an event is published, and then
// stays present. Once an event is refused, its key stays absent. checkLimits checks the reason. An
// absent key has at most one holder at a time.
var keyModel = porcupine.Model{
	Init: func() any { return keyState{} },
	Step: func(state, input, _ any) (bool, any) {
		return state.(keyState).after(input.(Operation))
	},
	DescribeOperation: func(input, _ any) string { return input.(Operation).String() },
	DescribeState:     func(state any) string { return fmt.Sprintf("%+v", state) },
}

// after reports whether an operation could have had its outcome in state s, and returns the state
// after the operation.
func (s keyState) after(o Operation) (bool, keyState) {
	switch o.Outcome {
	case Stored:
		return !s.present && !s.refused, keyState{present: true, id: o.ID, payload: o.Payload}
	case Refused:
		return !s.present, keyState{refused: true}
	case Unknown:
		// If the request had no effect, that's the same as if it took effect after all others.
		if s.present || s.refused {
			return true, s
		}
		return true, keyState{present: true, payload: o.Payload}
	case Duplicate:
		ok := s.is(o.ID) && o.Conflict == (o.Payload != s.payload)
		return ok, keyState{present: true, id: o.ID, payload: s.payload}
	case Found:
		return s.is(o.ID) && o.Payload == s.payload, keyState{present: true, id: o.ID, payload: s.payload}
	case Absent:
		return !s.present, s
	case Paid:
		return s.is(o.ID), keyState{present: true, id: o.ID, payload: s.payload}
	case Granted, NoRoom, Taken:
		return s.afterHold(o)
	case Released:
		if s.holder == o.Holder {
			return true, keyState{}
		}
	case NotApplied, NoAnswer, Counted, Totaled:
	}
	return true, s
}

func (s keyState) is(id uint64) bool { return s.present && (s.id == id || s.id == 0) }

// Violation is a part of a history that a correct log can't produce.
type Violation struct {
	says string
	ops  []Operation
	// shown is porcupine's visualization, or nil.
	shown *porcupine.LinearizationInfo
}

func (v *Violation) Error() string {
	text := "not linearizable: " + v.says
	for _, o := range v.ops {
		text += "\n  " + o.String()
	}
	return text
}

// Visualize writes a web page that shows the violation. It does nothing unless porcupine has found it.
func (v *Violation) Visualize(path string) error {
	if v.shown == nil {
		return nil
	}
	return porcupine.VisualizePath(keyModel, *v.shown, path)
}

// searchTime limits the search for an order of one key's operations. It usually takes milliseconds.
const searchTime = time.Minute

// checkKeys searches for an order of each key's operations that explains every response and agrees
// with the times of requests and responses.
func checkKeys(ops []Operation) *Violation {
	byKey := make(map[oncelog.Key][]Operation)
	for _, o := range ops {
		hasKey := o.Request != AskStats && o.Request != AskTotal
		if hasKey && o.Outcome != NotApplied && o.Outcome != NoAnswer {
			byKey[o.Key] = append(byKey[o.Key], o)
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(byKey), compareKeys) {
		timeline := timelineOf(byKey[key])
		result, info := porcupine.CheckOperationsVerbose(keyModel, timeline, searchTime)
		if result == porcupine.Ok {
			continue
		}
		says := fmt.Sprintf("%s/%s", key.Topic, key.EventID)
		if result == porcupine.Unknown {
			says += " could not be decided"
		}
		return &Violation{says: says, ops: byKey[key], shown: &info}
	}
	return nil
}

func compareKeys(a, b oncelog.Key) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.EventID, b.EventID))
}

// timelineOf converts one key's operations for porcupine. An operation with an unknown outcome has
// no end. If several such operations have the same payload, timelineOf only keeps the first,
// because it can have every effect that a later one can have. Holds and releases with an unknown outcome
// would make the search exponential, so they only loosen the bounds of the other holds.
func timelineOf(ops []Operation) []porcupine.Operation {
	var timeline []porcupine.Operation
	open := make(map[byte]Operation)
	for _, o := range withBounds(ops) {
		if o.Outcome != Unknown {
			timeline = append(timeline, porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Call), Return: int64(o.Back)})
			continue
		}
		if first, ok := open[o.Payload]; o.Request == AskPublish && (!ok || o.Call < first.Call) {
			open[o.Payload] = o
		}
	}
	for _, o := range open {
		timeline = append(timeline, porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Call), Return: math.MaxInt64})
	}
	return timeline
}

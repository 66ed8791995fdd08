package cli

import (
	"fmt"
	"iter"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// The formats for events that leave the program.
const (
	FormatOncelog     = "oncelog"
	FormatCloudEvents = "cloudevents"
)

// AppendFormat appends an event in one of the formats.
func AppendFormat(dst []byte, r *oncelog.Record, format string) []byte {
	if format == FormatCloudEvents {
		return wire.AppendCloudEvent(dst, r)
	}
	return wire.AppendRecord(dst, r)
}

// AppendLine appends a line with an event, as JSON in one of the formats, or as text.
func AppendLine(dst []byte, r *oncelog.Record, output, format string) []byte {
	if output == OutputJSON {
		dst = AppendFormat(dst, r, format)
	} else {
		text := fmt.Sprintf("%d  %s  %s/%s  %s", r.ID, TimeText(r.Timestamp), r.Topic, r.EventID, r.Payload)
		dst = append(dst, console.OneLine(text)...)
	}
	return append(dst, '\n')
}

// ConsistencyVar declares --consistency.
func ConsistencyVar(flags *pflag.FlagSet, value *string) {
	flagtype.ChoiceVar(flags, value, "consistency", "read consistency",
		oncelog.Linearizable.String(), oncelog.Stale.String())
}

// ConsistencyOf returns the consistency for a value of --consistency.
func ConsistencyOf(word string) oncelog.Consistency {
	if word == oncelog.Stale.String() {
		return oncelog.Stale
	}
	return oncelog.Linearizable
}

// EachEvent calls take for each event, until there is an error.
func EachEvent(events iter.Seq2[oncelog.Record, error], take func(*oncelog.Record) error) error {
	for r, err := range events {
		if err != nil {
			return err
		}
		if err := take(&r); err != nil {
			return err
		}
	}
	return nil
}

// Screenful is how many events a terminal shows.
const Screenful = 20

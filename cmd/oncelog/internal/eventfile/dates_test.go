package eventfile

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestAnInputHasOneOrderOfDates(t *testing.T) {
	t.Parallel()
	payloads := &Payloads{Topic: "a", Source: "s", IDs: fieldsOf("id"), Time: fieldsOf("at")}
	forms := []struct {
		header, row string
		payloads    *Payloads
	}{
		{"id;at\n", "1;@\n", payloads},
		{"", `{"id":1,"at":"@"}` + "\n", payloads},
		{"topic;event_id;timestamp;source;payload\n", "a;1;@;s;{}\n", nil},
	}
	for _, c := range []struct {
		dates      string
		order      DateOrder
		isPipe     bool
		want, ends string
	}{
		{"02.11.2026|soon|14.11.2026 9:05", "", false, "2026-11-02 00:00|2026-11-14 09:05", "EOF"},
		{"2/11/2026 12:05 AM|11/14/2026, 3:05:00\u202fpm", "", false, "2026-02-11 00:05|2026-11-14 15:05", "EOF"},
		{"14-11-2026 12:30 PM +01:00|31/02/2026|14/11/2026 9:00 AMT", "", false, "2026-11-14 11:30", "EOF"},
		{"01/01/2026|02/01/2026|31/02/2026", "", false, "", "add --date-order dmy"},
		{"14/11/2026|11/14/2026", "", false, "", `both orders, such as "14/11/2026" and "11/14/2026"`},
		{"02/11/2026|14/11/2026", MonthFirst, false, "", `"14/11/2026" has the day first`},
		{"02/11/2026|26/11/14", "", false, "", "add --date-order dmy"},
		{"2026-11-02|00/00/0000|31.02.2026|2026-11-03", "", false, "2026-11-02 00:00|2026-11-03 00:00", "EOF"},
		{"31.02.2026|2026-11-03", "", true, "2026-11-03 00:00", "EOF"},
		{"14.11.26", "", false, "", "EOF"},
		{"14.11.26|1.2.99", DayFirst, false, "2026-11-14 00:00|1999-02-01 00:00", "EOF"},
		{"02/11/2026|14/11/2026", "", true, "", "add --date-order dmy"},
		{"02/11/2026", MonthFirst, true, "2026-02-11 00:00", "EOF"},
		{"14/11/2026|02/11/2026|11/14/2026", "", true, "2026-11-14 00:00|2026-11-02 00:00", "both orders"},
	} {
		for _, form := range forms {
			text := form.header
			for date := range strings.SplitSeq(c.dates, "|") {
				text += strings.Replace(form.row, "@", date, 1)
			}
			o := Options{Payloads: form.payloads, DateOrder: c.order, Zone: time.UTC, KeepGoing: true}
			var err error
			if !c.isPipe {
				err = firstPass(text, &o)
			}
			var got []string
			for b := NewBatches(strings.NewReader(text), o); err == nil; {
				var v Batch
				v, err = b.value()
				for _, e := range v.Events {
					got = append(got, e.Timestamp.Format("2006-01-02 15:04"))
				}
			}
			assert.Equal(t, c.want, strings.Join(got, "|"), text)
			assert.ErrorContains(t, err, c.ends, text)
		}
	}
}

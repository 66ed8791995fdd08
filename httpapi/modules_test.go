//go:build long

package httpapi_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// testPageWorksOutValues calls the modules of the page that only compute, in a browser.
func testPageWorksOutValues(t *testing.T, browser *browsertest.Page) {
	log := new(fakeLog)
	sendFrames(t, log)
	page := browser.NewTab(t, serve(t, log))
	page.Value(`Object.assign(window, ...await Promise.all(['decimal', 'fields', 'windows', 'commands'].map((name) => import('./ui/' + name + '.js'))))`)

	for _, c := range [][2]string{
		{`withCommas('-1234567.1234567')`, "-1,234,567.1234567"},
		{`add('0.1', '0.2') + ' ' + subtract('1.5', '1.5') + ' ' + subtract('0', '0.001')`, "0.3 0 -0.001"},
		{
			`[['a', 'b'], ['topic'], ['payload', 'a'], ['items', 0], ['a/b ~'], ['']].map(fieldAt)`,
			"a.b,payload.topic,payload.payload.a,/payload/items/0,/payload/a~1b ~0,/payload/",
		},
		{
			`['"acme"', '"1.50"', '1.50', 'true', 'null', '""', '"=a"', '" a"'].map((json) => conditions('f', json).is)`,
			`f=acme,f="1.50",f=1.50,f=true,!f,f="",f="=a",f=" a"`,
		},
		{`conditions('/payload/a=b', '1').isNot`, `"/payload/a=b"!=1`},
		// A number that is cut off is left out, and a string says that it's cut off.
		{`[...valuesOf('{"a":{"b":1e400},"list":[{"c":1}],"d":123')].join(' ')`, "a.b,1e400"},
		{`[...valuesOf('{"a":"x\\u00')].join(' ')`, `a,"x…"`},
		{`errorsIn(valuesOf('{"log":{"level":"FATAL"},"status":503,"error":"no"}'))`, "log.level,status,error"},
		{`errorsIn(valuesOf('{"level":"warn","status":404,"ms":500,"error":"","exception":null}'))`, ""},
		// When the clocks go back, a day has 25 hours, which only the node knows.
		{`Object.values(boundsOf('2026-10-25T00:00:00+02:00', 'day')).slice(0, 2)`, "2026-10-25,2026-10-26"},
		{`boundsOf('2026-10-25T02:00:00+02:00', 'hour').until`, "2026-10-25T03:00:00+02:00"},
		{`boundsOf('2026-12-01T00:00:00Z', 'month').until`, "2027-01-01"},
		{`command('events', { topic: 'a,b', where: ["it's", '!x'] }).split(' --targets')[0]`, `oncelog events --topic '"a,b"' --where 'it'\''s' --where '!x'`},
	} {
		require.Equal(t, c[1], page.Value(c[0]), c[0])
	}

	// A list sees only the beginning of a payload, which can end anywhere.
	payload, err := json.Marshal(`{"a":"x\\\"\u00e9\n","b\"":[1,{"c":null}],"d":{"e":-1.50e3,"f":{}},"g":true}`)
	require.NoError(t, err)
	require.Empty(t, page.Value(`((whole) => [...whole].map((_, end) => whole.slice(0, end)).filter((start) =>
		[...valuesOf(start)].some(([name, json]) => json !== valuesOf(whole).get(name) && !JSON.parse(json).endsWith('…'))))(`+string(payload)+`)`))

	random := rand.New(rand.NewPCG(1, 2))
	decimal := func() *big.Rat {
		number, _ := new(big.Rat).SetString(fmt.Sprintf("%d%de-%d", random.Int64()>>random.IntN(64)-random.Int64N(1000), random.Uint64(), random.IntN(41)))
		return number
	}
	shortest := func(number *big.Rat) string {
		return strings.TrimSuffix(strings.TrimRight(number.FloatString(40), "0"), ".")
	}
	var calls, sums []string
	for range 500 {
		a, b := decimal(), decimal()
		calls = append(calls, fmt.Sprintf("add(%q, %q), subtract(%[1]q, %[2]q)", shortest(a), shortest(b)))
		sums = append(sums, shortest(new(big.Rat).Add(a, b)), shortest(new(big.Rat).Sub(a, b)))
	}
	require.Equal(t, sums, strings.Split(page.Value("["+strings.Join(calls, ",")+"]"), ","))
}

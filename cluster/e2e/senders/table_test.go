package senders

import "time"

// route is the way from a sender to the node.
type route string

const (
	direct route = "direct"
	// nginx receives the whole body first, and adds its length. It stops forwarding it when the response begins.
	nginx route = "nginx"
	// plainNginx has proxy_request_buffering off. It passes on the body as it comes, until the response begins.
	plainNginx route = "plain nginx"
	// haproxy passes on both directions as they come.
	haproxy route = "haproxy"
	// caddy receives the whole body first, adds X-Forwarded-For, and forwards all of it.
	caddy route = "caddy"
	// plainCaddy lacks the manual's request_buffers. It passes on the body as it comes, and can lose parts of it
	// once the response begins.
	plainCaddy route = "plain caddy"
)

// sender is a way to post lines.
type sender struct {
	name string
	via  route
	body body
	pace pace
	// length is set if the request has a Content-Length.
	length bool
	// rate is the rate of the sender's token, or 0.
	rate int
	// readsLast is set if the sender reads nothing until it has sent everything.
	readsLast bool
	summary   bool
	// stopAfter is how many lines the node stores before it's told to stop, or 0. The sender then needs to learn
	// that the others are missing.
	stopAfter int

	// receiptWithin is how soon a live sender needs its first receipt, while its body is still open. It's 0 for a
	// sender that can wait. Unless the node stops, every sender needs each of its lines stored and confirmed.
	receiptWithin time.Duration
}

var (
	trickle  = body{lines: 400, lineBytes: 250}
	fewLines = body{lines: 2000, lineBytes: 250}
	// The sockets of a real connection can hold neither the results of manyLines, nor half of longLines.
	manyLines = body{lines: 50_000, lineBytes: 350}
	longLines = body{lines: 6000, lineBytes: 4000}
	// These have more than 32 MiB of lines. The second has less on the wire.
	tooLarge   = body{lines: 9000, lineBytes: 4000}
	compressed = body{lines: 16_000, lineBytes: 4000, gzip: true}

	fast = pace{}
	// A slow network pauses anywhere, and so nearly always within a line. fewLines take 8 s.
	slowNetwork = pace{bytes: 12_501, pause: 200 * time.Millisecond}
	// On a common network, a node still spends most of its time waiting for more. longLines take 5 s.
	commonNetwork = pace{bytes: 100_001, pause: 20 * time.Millisecond}
	// An export pauses between the pages of its query.
	pages      = pace{bytes: 10_000 * 350, pause: 1500 * time.Millisecond}
	shortPages = pace{bytes: 500 * 250, pause: 3 * time.Second}

	waitsForEach  = pace{bytes: 250, pause: time.Minute}
	waitsMidLine  = pace{bytes: 251, pause: 9 * time.Second}
	steady        = pace{bytes: 250, pause: 20 * time.Millisecond}
	bursts        = pace{bytes: 20 * 250, pause: 500 * time.Millisecond}
	buffered      = pace{bytes: 4096, pause: time.Second} // as in tail -F | jq -c | curl -T -
	busyBuffered  = pace{bytes: 4096, pause: 200 * time.Millisecond}
	backlogBursts = pace{bytes: 5000*4000 + 1, pause: 9 * time.Second}
)

// table has what each kind of sender needs. Change the rules in httpapi/publish_lines_start.go only with a new row.
//
// Some senders look the same to a node, but need opposite things. Then the sender that could lose events wins,
// and the other sender is in the last group. Version 0.6.0 began each response immediately, so these senders were faster there.
var table = []sender{
	// Files.
	{name: "file", via: direct, body: fewLines, pace: fast, length: true},
	{name: "file in chunks", via: direct, body: fewLines, pace: fast},
	{name: "file, reads last", via: direct, body: manyLines, pace: fast, length: true, readsLast: true},
	{name: "file in pages, reads last", via: direct, body: manyLines, pace: pages, readsLast: true},
	{name: "slow file in chunks, reads last", via: direct, body: fewLines, pace: slowNetwork, readsLast: true},
	{name: "file above 32 MiB", via: direct, body: tooLarge, pace: fast, length: true},

	// Files behind a proxy.
	{name: "file", via: nginx, body: longLines, pace: fast, length: true},
	{name: "file", via: haproxy, body: manyLines, pace: fast, length: true, readsLast: true},
	{name: "file", via: caddy, body: longLines, pace: fast, length: true},
	{name: "file", via: plainCaddy, body: longLines, pace: fast, length: true},
	{name: "file in pages", via: nginx, body: manyLines, pace: pages},
	{name: "file in pages", via: caddy, body: manyLines, pace: pages},
	{name: "slow file", via: plainCaddy, body: fewLines, pace: slowNetwork, length: true},
	{name: "slow file in chunks", via: haproxy, body: fewLines, pace: slowNetwork},
	{name: "slow file in chunks", via: plainCaddy, body: fewLines, pace: slowNetwork},
	{name: "compressed file", via: nginx, body: compressed, pace: fast, length: true},
	{name: "file above 32 MiB in chunks", via: caddy, body: tooLarge, pace: fast},

	// Files that a rate holds up for 11 s.
	{name: "file with a rate", via: nginx, body: longLines, pace: fast, length: true, rate: 500},
	{name: "file with a rate", via: haproxy, body: longLines, pace: fast, length: true, rate: 500},
	{name: "file in chunks with a rate", via: plainCaddy, body: longLines, pace: fast, rate: 500},
	{name: "summary with a rate", via: nginx, body: longLines, pace: fast, rate: 500, summary: true},

	// A node reads all of these at the start, and a rate then holds them up for 3 s.
	{name: "short file with a rate", via: direct, body: trickle, pace: fast, length: true, rate: 100},
	{name: "short file with a rate", via: caddy, body: trickle, pace: fast, length: true, rate: 100},

	// Live streams.
	{name: "waits for each receipt", via: direct, body: fewLines, pace: waitsForEach, receiptWithin: time.Second / 10},
	{name: "waits with a length", via: direct, body: fewLines, pace: waitsForEach, length: true, receiptWithin: time.Second},
	{name: "waits within a line", via: direct, body: fewLines, pace: waitsMidLine, receiptWithin: 5 * time.Second},
	{name: "steady lines", via: direct, body: fewLines, pace: steady, receiptWithin: time.Second},
	{name: "bursts of lines", via: direct, body: fewLines, pace: bursts, receiptWithin: time.Second},
	{name: "buffered lines", via: direct, body: fewLines, pace: buffered, receiptWithin: 5 * time.Second},
	{name: "busy buffered lines", via: direct, body: fewLines, pace: busyBuffered, receiptWithin: 5 * time.Second},
	{name: "buffered lines with a rate", via: direct, body: trickle, pace: buffered, rate: 30, receiptWithin: 5 * time.Second},
	{name: "backlog with a rate", via: direct, body: longLines, pace: backlogBursts, rate: 500, receiptWithin: 6 * time.Second},
	{name: "steady lines", via: haproxy, body: fewLines, pace: steady, receiptWithin: time.Second},
	{name: "buffered lines", via: haproxy, body: fewLines, pace: buffered, receiptWithin: 5 * time.Second},

	// The node stops before it has read the body. A rate keeps a fast upload open for that long.
	{name: "stopped file", via: direct, body: longLines, pace: fast, length: true, rate: 500, stopAfter: 1},
	{name: "stopped file, reads last", via: direct, body: longLines, pace: fast, length: true, readsLast: true, rate: 500, stopAfter: 1},
	{name: "stopped in a pause, reads last", via: direct, body: longLines, pace: commonNetwork, length: true, readsLast: true, stopAfter: 1},
	{name: "stopped slow file", via: direct, body: fewLines, pace: slowNetwork, length: true, stopAfter: 1},
	{name: "stopped after the first receipts", via: direct, body: fewLines, pace: shortPages, length: true, stopAfter: 501},
	{name: "stopped file", via: nginx, body: longLines, pace: fast, length: true, rate: 500, stopAfter: 1},
	{name: "stopped file", via: haproxy, body: longLines, pace: fast, length: true, rate: 500, stopAfter: 1},
	{name: "stopped file", via: caddy, body: longLines, pace: fast, length: true, rate: 500, stopAfter: 1},
	{name: "stopped summary", via: direct, body: longLines, pace: fast, length: true, rate: 500, summary: true, stopAfter: 1},
	{name: "stopped steady lines", via: direct, body: fewLines, pace: steady, stopAfter: 100},

	// These would like earlier receipts. But they look like a file behind a proxy, or their proxy holds the body back.
	{name: "file with a rate", via: direct, body: longLines, pace: fast, length: true, rate: 500},
	{name: "slow file", via: direct, body: fewLines, pace: slowNetwork, length: true},
	{name: "buffered lines", via: nginx, body: trickle, pace: busyBuffered},
	{name: "buffered lines", via: plainCaddy, body: fewLines, pace: pace{bytes: 4096, pause: 60 * time.Millisecond}},
	{name: "steady lines", via: caddy, body: trickle, pace: steady},
}

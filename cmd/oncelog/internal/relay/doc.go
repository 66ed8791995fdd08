// Package relay publishes the rows of an outbox, each once and in order.
//
// A relay repeats one transaction: it reads the first rows, checks that it still knows the
// log, publishes the rows in one request, and moves them to the sent rows. It keeps no cursor,
// because transactions commit out of order. After any failure, it starts over, and the log drops the
// duplicates.
//
// Order needs no lock. A row gets its id at its commit. If one transaction has ended before another one
// commits, as when both lock a record, its rows have the smaller ids. So each request with the later row
// also has the earlier one, unless that is already stored or set aside. The log stores a request
// completely or not at all. So even a request that arrives late, from a relay that was frozen, can't
// overtake anything. The lock only saves repeated work.
//
// After a restore, the check fails, and names the last position that both logs share. The relay marks
// the sent rows after that position as lost, and publishes them before any other row.
package relay

// Package wire encodes and decodes the JSON of oncelog's API, for servers and clients.
//
// This package is part of the implementation. Programs only need what package httpapi/client returns
// from here: a [Problem] with its [Code], and a [NewToken].
//
// Requests are decoded strictly, because an event's identity depends on them. Events must be I-JSON
// (RFC 7493): invalid UTF-8, lone surrogates, a byte order mark, duplicate names at any depth, and
// anything after the value cause a [*SyntaxError]. If the JSON isn't an event, the error is an
// [oncelog.ErrInvalid] that lists the errors of every field. If a payload exceeds its limit, the
// error is an [oncelog.ErrTooLarge]. Single events, batches and lines are read by the same scanner,
// so a text gives the same result in each of them. Responses are decoded leniently: unknown fields
// are skipped.
//
// Invariants:
//   - Two different event_ids are never decoded as the same one, and one event_id is never decoded
//     as two.
//   - A payload is kept byte for byte, except for the white space between its tokens.
//   - Values may nest up to [oncelog.MaxPayloadDepth] levels, and memory stays within a small
//     multiple of the text's length.
//
// Most documents are types of package oncelog, whose tags give their JSON: see [Encode], [Decode] and
// [DecodeRequest]. Events, receipts, claims and totals are frequent or large, so they have codecs without
// reflection, which append to a []byte that the caller owns.
//
// The package does no I/O, except that totals are streamed, because they can have a million rows. It
// uses HTTP only for the status codes of [Problem] and the parameters of URLs.
package wire

// Package httpapi serves a log over HTTP/1.1. It validates requests, enforces limits, calls the
// [Log] and encodes the responses.
//
// This package is part of the implementation. Programs should embed a node, and use its Handler.
//
// Invariants:
//   - An event reaches the Log only if its whole request is valid. In a stream, each line counts as
//     a request.
//   - A success status is sent only for events that the Log has acknowledged.
//   - A client can always recognize an incomplete response. An error before the first byte becomes
//     a problem document. After that, the server closes the connection, or a stream of receipts
//     ends with an error line.
//   - The memory of all requests is limited: by the number of connections, by the bytes of request
//     bodies in memory ([Config.MaxBufferedBytes]), and because long responses are sent in chunks.
//   - A connection without progress is closed. A slow one isn't.
//
// The package doesn't depend on consensus, storage or gossip. Package httpapi/wire has the JSON,
// and httpapi/client the client.
package httpapi

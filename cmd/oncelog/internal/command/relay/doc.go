// Package relay has the command "oncelog relay", which publishes the rows of an outbox in PostgreSQL.
package relay

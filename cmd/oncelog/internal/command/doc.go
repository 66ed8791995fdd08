// Package command assembles the commands, runs a command line, and turns its error into advice and an exit
// status.
//
// Each family of commands has a package below this one, and package cli has what they share:
//
//	admin         status, health, leave, unfence, dismiss, retention, schema
//	apply         apply, definitions
//	auth          secret, token
//	backup        backup save, nightly, inspect, restore, replay
//	cluster       cluster
//	consume       consume, consumers
//	erase         erase, erasures
//	export        export
//	measure       demo, load, verify, bench
//	meter         meter
//	publish       publish, hold, release, sample
//	read          events, get, tail, aggregate, topics, stats
//	refund        refund
//	serve         serve, config, doctor
//	version       version
package command

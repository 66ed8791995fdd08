// Package meter has "oncelog meter" and its subcommands, which manage meters and show their totals.
package meter

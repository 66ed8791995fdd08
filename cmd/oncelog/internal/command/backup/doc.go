// Package backup has "oncelog backup" with save, nightly, inspect, restore and replay.
package backup

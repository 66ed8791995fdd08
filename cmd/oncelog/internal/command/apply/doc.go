// Package apply has the commands that keep a cluster's definitions in a file: apply and definitions.
package apply

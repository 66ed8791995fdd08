// Package version knows which build of the program is running, and has "oncelog version".
package version

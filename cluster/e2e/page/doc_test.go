// Package page tests the web page in Chromium, with real nodes.
//
// This file has no build tag, because "make test-long" only finds the packages that "go list" shows without one.
package page

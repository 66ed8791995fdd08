//go:build !long

package testenv

const hasLongTag = false

//go:build long

package testenv

const hasLongTag = true

// Package schema checks payloads against JSON Schemas, in limited time and memory.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// The library santhosh-tekuri/jsonschema compiles and evaluates the schemas. It trusts its input:
// it reads the files that a schema refers to, panics at huge numbers, and can take exponential time.
// So this package limits what a schema and a payload may contain, and counts the steps of each
// check. It never measures time, so the result doesn't depend on how busy the machine is.
//
// A quick path accepts most valid payloads without the library, and never changes a result: see quick.go.
//
// The errors name places and rules, but never a payload's values, because nodes log them. The
// package knows nothing about clusters.
package schema

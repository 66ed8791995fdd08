// Package clitest has the helpers and fixtures that the tests of several commands share.
package clitest

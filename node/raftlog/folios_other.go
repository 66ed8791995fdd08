//go:build !linux

package raftlog

import "os"

var openLogFile = os.OpenFile

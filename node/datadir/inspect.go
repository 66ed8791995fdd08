package datadir

import (
	"errors"
	"io/fs"
	"net"
	"slices"
	"syscall"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/internal/durable"
)

// Identify returns the name and cluster of the stopped node whose data is in dir. The name is "" if
// dir contains no node. The error is an [ErrInUse] if the node is running. Identify
// changes nothing, so a program can inspect a directory before it starts a node.
func Identify(dir string) (name string, cluster uuid.UUID, err error) {
	own, lock, err := OpenStopped(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return "", uuid.Nil, nil
	}
	if err != nil {
		return "", uuid.Nil, err
	}
	return own.Name, own.ClusterID, durable.Release(lock)
}

// ListensAt reports whether the node running in dir listens at addr, a host:port. It returns true if the
// node hasn't announced its addresses.
func ListensAt(dir, addr string) bool {
	all := Announced(dir)
	if len(all) == 0 {
		return true
	}
	wanted, err := net.ResolveTCPAddr("tcp", addr)
	return err == nil && slices.ContainsFunc(all, func(own string) bool {
		bound, err := net.ResolveTCPAddr("tcp", own)
		return err == nil && bound.Port == wanted.Port && (bound.IP.Equal(wanted.IP) || bound.IP.IsUnspecified())
	})
}

// HasJournal reports whether a crash has left a journal in the directory of a stopped node.
// The error is an [ErrInUse] if the node is running.
func HasJournal(dir string) (bool, error) {
	own, lock, err := OpenStopped(dir)
	if err != nil {
		return false, err
	}
	return own.MayHaveJournal(), durable.Release(lock)
}

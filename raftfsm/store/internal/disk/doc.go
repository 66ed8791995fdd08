// Package disk wraps the file system of a store. [WatchedFS] notices a disk that hangs, and [BufferedFS] saves
// system calls. Neither changes what is read or written.
package disk

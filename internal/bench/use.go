package bench

import (
	"time"

	"github.com/prometheus/procfs"
)

// processUse is the CPU time and the memory that a process uses.
type processUse struct {
	// cpu is the CPU time since the process started, in user and system mode.
	cpu time.Duration
	// rss is its resident memory in bytes. anon is the part that isn't mapped from files.
	rss, anon uint64
}

// useOf returns a process's CPU time and memory. It needs a proc file system.
func useOf(pid int) (processUse, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return processUse{}, err
	}
	stat, err := p.Stat()
	if err != nil {
		return processUse{}, err
	}
	status, err := p.NewStatus()
	if err != nil {
		return processUse{}, err
	}
	cpu := time.Duration(stat.CPUTime() * float64(time.Second))
	return processUse{cpu: cpu, rss: status.VmRSS, anon: status.RssAnon}, nil
}

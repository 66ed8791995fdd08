package read

import "github.com/oncelog/oncelog/raftfsm/store/internal/view"

// Inspector lets the store's tests see and steer how a scan reads. These aren't methods of the scan, because package
// store exports those. Use it before the scan's first worker is created.
type Inspector struct{ scan *ParallelScan }

// Inspect returns the inspector of a scan.
func Inspect(scan *ParallelScan) Inspector { return Inspector{scan} }

// SkipsBlocks reports whether the scan only reads the blocks that it has found by topic, time or event_id.
func (i Inspector) SkipsBlocks() bool { return i.scan.wanted != nil }

// ReadAllBlocks makes the scan forget those blocks.
func (i Inspector) ReadAllBlocks() { i.scan.wanted = nil }

// Tables returns the tables that the workers read directly. The caller may change its elements.
func (i Inspector) Tables() []view.Table { return i.scan.tables }

// BypassCache makes the scan read the tables directly, as if it were long.
func (i Inspector) BypassCache() error { return i.scan.bypassCache(1, i.scan.plan.store.LastID()) }

// RunCounts are the numbers of a log's long runs, and of the records that they have read ahead.
type RunCounts struct{ Runs, Records int }

// CountRuns lets the store's tests see what a log keeps between pages.
func CountRuns(l *Log) (n RunCounts) {
	l.runs.mu.Lock()
	defer l.runs.mu.Unlock()
	for _, run := range l.runs.all {
		n.Runs++
		if w := run.window.Load(); w != nil {
			n.Records += len(w.records)
		}
	}
	return n
}

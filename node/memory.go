package node

import (
	"fmt"
	"strings"

	"github.com/oncelog/oncelog/node/internal/metrics"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// memorySetting is a setting that slows a node down if it's too small.
type memorySetting struct {
	name string
	// The status only warns if a shortage matters.
	isShort, matters bool
	// effect is what happens then, and remedy what the setting should be.
	effect, remedy string
}

func (n *Node) memorySettings(m store.Memory) []memorySetting {
	return []memorySetting{
		{
			"key-cache-mib", m.KeyCacheIsShort, m.KeyWaitIsLong, "new events read the disk to rule out duplicates",
			fmt.Sprintf("from %d to more than %d", n.config.KeyCacheBytes>>20, m.KeysWanted>>20+1),
		},
		{
			"row-cache-mib", m.RowCacheIsShort, true, "the rows of meters don't fit into memory",
			fmt.Sprintf("from %d until they fit", n.config.RowCacheBytes>>20),
		},
		{"filter-mib", m.FilterIsShort, true, "new rows of meters read the disk", "to at least 1 per million rows"},
	}
}

// memoryWarning returns "" unless a lack of memory slows this node down.
func (n *Node) memoryWarning(m store.Memory) string {
	var warnings []string
	for _, s := range n.memorySettings(m) {
		if s.isShort && s.matters {
			warnings = append(warnings, fmt.Sprintf("%s, so raise %s %s", s.effect, s.name, s.remedy))
		}
	}
	return strings.Join(warnings, "; ")
}

// scrapeMemory reports the store's memory to Prometheus.
func (n *Node) scrapeMemory(s metrics.Scrape) {
	m := n.group.Store.Memory()
	s.Gauge("oncelog_store_key_cache_bytes", "Memory in use for recognizing duplicates.", float64(m.KeysUsed))
	s.Gauge("oncelog_store_key_cache_wanted_bytes", "Memory that recognizing duplicates needs at full speed.",
		float64(m.KeysWanted))
	s.Gauge("oncelog_store_key_cache_limit_bytes", "The most memory for recognizing duplicates: key-cache-mib.",
		float64(n.config.KeyCacheBytes))
	s.Counter("oncelog_store_key_cache_wait_seconds_total",
		"Time that writes spent on reads that a larger key-cache-mib would have saved.", uint64(m.KeyWait.Seconds()))
	for _, setting := range n.memorySettings(m) {
		s.Truth("oncelog_store_memory_short", "1 while a setting is so small that it slows this node down, else 0.",
			setting.isShort, "setting", setting.name)
	}
}

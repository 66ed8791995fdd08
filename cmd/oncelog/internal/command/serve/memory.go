package serve

import (
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/node"
)

// memoryOptions are the sizes of the store's memory, and of the Raft log that is mapped into memory, in MiB.
type memoryOptions struct {
	cache, filter, keyCache, memTable, rowCache, catchUp int64
}

func (o *memoryOptions) declare(flags *pflag.FlagSet) {
	flags.Int64Var(&o.cache, "cache-mib", 16,
		"memory for cached data in MiB, 1 to 65536; more speeds up reads")
	flags.Int64Var(&o.filter, "filter-mib", 16,
		"memory for the filter that recognizes new rows of meters in MiB, 1 to 65536; use 1 per million rows")
	flags.Int64Var(&o.keyCache, "key-cache-mib", 0,
		"most memory for recognizing duplicates in MiB, up to 65536; a million keys take up to 2; 0 means a quarter of all memory")
	flags.Int64Var(&o.memTable, "memtable-mib", 16, "size of a memtable in MiB, 1 to 1024; a node has up to three")
	flags.Int64Var(&o.rowCache, "row-cache-mib", 0,
		"most memory for each of the two caches of meters in MiB, up to 65536; use 40 per million rows in use, "+
			"or 150 per million balances; 0 means a sixteenth of all memory, from 128 to 1024")
	flags.Int64Var(&o.catchUp, "catch-up-mib", 1024,
		"most disk space for the entries that an absent node still needs, in MiB, 1 to 65536; beyond it, that node gets a full copy")
}

// complete checks the flags, and sets the sizes for the node.
func (o *memoryOptions) complete(flags *pflag.FlagSet, c *node.Config) error {
	for _, size := range []struct {
		flag             string
		mib, least, most int64
	}{
		{"cache-mib", o.cache, 1, 1 << 16},
		{"filter-mib", o.filter, 1, 1 << 16},
		{"key-cache-mib", o.keyCache, 0, 1 << 16},
		{"memtable-mib", o.memTable, 1, 1 << 10},
		{"row-cache-mib", o.rowCache, 0, 1 << 16},
		{"catch-up-mib", o.catchUp, 1, 1 << 16},
	} {
		if size.mib < size.least || size.mib > size.most {
			return cli.Usagef("%s %d: must be %d to %d", settings.PlaceOf(flags, size.flag), size.mib, size.least, size.most)
		}
	}
	c.CacheBytes = o.cache << 20
	c.FilterBytes = o.filter << 20
	c.KeyCacheBytes = o.keyCache << 20
	c.MemTableBytes = o.memTable << 20
	c.RowCacheBytes = o.rowCache << 20
	c.CatchUpBytes = o.catchUp << 20
	return nil
}

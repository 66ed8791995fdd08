package journal_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/internal/journal/journaltest"
)

// crashed is a machine whose journal has gone around its file, and has entries that the store lacks.
type crashed struct {
	*machine
	log []*raft.Log
	// files has the content of the file after each write.
	files [][]byte
}

func newCrashed(t *testing.T) crashed {
	t.Helper()
	c := crashed{machine: newMachine()}
	j := c.open(t)
	require.NoError(t, j.Start())
	for i, size := range []int{100, 100, 5000, 100, 100, 9000, 100, 5000, 100, 600} {
		c.log = append(c.log, entry(uint64(i+1), 1, size))
		require.NoError(t, j.StoreLog(c.log[i]))
		c.files = append(c.files, c.file())
	}
	require.Len(t, c.store.all(), 6)
	return c
}

// with returns a copy of the machine with another file.
func (c crashed) with(file []byte) *machine {
	disk := journaltest.NewDisk()
	disk.Put(file)
	return assemble(disk, c.store.all(), c.store.generation, true)
}

// requireNoticed starts a damaged machine. It must report a loss, and invent nothing. It returns the log.
func (c crashed) requireNoticed(t *testing.T, m *machine, evidence string) []*raft.Log {
	t.Helper()
	stored := len(m.store.all())
	log := readAll(t, m.open(t))
	require.Len(t, m.lost, 1)
	require.ErrorContains(t, m.lost[0], evidence)
	require.GreaterOrEqual(t, len(log), stored)
	require.True(t, isSameLog(c.log[:len(log)], log))
	return log
}

// ONCELOG_DAMAGE=all flips every bit instead of a sample.
func TestNoFlippedBitGoesUnnoticed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCrashed(t)
	whole := c.file()
	bits := rand.New(rand.NewPCG(1, 1)).Perm(8 * len(whole))
	if os.Getenv("ONCELOG_DAMAGE") != "all" {
		bits = bits[:testenv.Cases(3000)]
	}
	harmless := 0
	for _, bit := range bits {
		damaged := bytes.Clone(whole)
		damaged[bit/8] ^= 1 << (bit % 8)
		require.Len(t, c.requireNoticed(t, c.with(damaged), "wrong checksum"), len(c.log), "one bit is corrected")
		damaged[bit/8] ^= 1 << ((bit + 1) % 8)
		if log := c.requireNoticed(t, c.with(damaged), "wrong checksum"); len(log) == len(c.log) {
			harmless++
		}
	}
	t.Logf("all %d flipped bits were noticed; %d of them were outside of the pending entries", len(bits), harmless)
	require.Greater(t, harmless, len(bits)/2, "damage to an old record or to padding costs no entry")
}

// A sector from the previous lap is normal in the newest record. In any other, the disk has lost a write.
func TestAnOldSectorIsOnlyNormalInTheNewestRecord(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	whole, beforeNewest, older := c.file(), c.files[len(c.files)-2], c.files[len(c.files)-5]
	damaged, torn := 0, 0
	for at := 0; at < len(whole); at += journal.SectorBytes {
		sector := older[at:][:journal.SectorBytes]
		if bytes.HasPrefix(whole[at:], sector) {
			continue
		}
		m := c.with(slices.Concat(whole[:at], sector, whole[at+len(sector):]))
		if bytes.HasPrefix(beforeNewest[at:], sector) {
			require.GreaterOrEqual(t, len(readAll(t, m.open(t))), len(c.log)-1)
			require.Empty(t, m.lost)
			torn++
			continue
		}
		c.requireNoticed(t, m, "has lost an acknowledged write")
		damaged++
	}
	require.Equal(t, []int{8, 32}, []int{torn, damaged})
}

func TestOtherDamageIsNoticed(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	whole := c.file()
	for evidence, file := range map[string][]byte{
		"is missing":                 nil,
		"has 0 bytes instead of":     {},
		"has 16384 bytes instead of": whole[:len(whole)/2],
		"has 32769 bytes instead of": append(bytes.Clone(whole), 0),
		"has a wrong checksum":       make([]byte, len(whole)),
		"belongs to another journal": newCrashed(t).file(),
		"belongs in another place":   slices.Concat(whole[pageBytes:], whole[:pageBytes]),
	} {
		t.Run(evidence, func(t *testing.T) { c.requireNoticed(t, c.with(file), evidence) })
	}
}

// A single node stops at a gap, so it must only be reported if more than the last record may be lost.
func TestWhichDamageIsAGap(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	garbled := func(index int) []byte {
		file := c.file()
		page := bytes.Index(file, c.log[index-1].Data[:100]) / pageBytes
		clear(file[page*pageBytes:][:pageBytes])
		return file
	}
	for name, s := range map[string]struct {
		file    []byte
		through uint64
	}{
		"a moved record":   {garbled(6), 0},
		"the last record":  {garbled(10), 0},
		"a longer file":    {append(c.file(), 0), 0},
		"a pending record": {garbled(7), 10},
		"no file":          {nil, journal.Unknown},
		"an empty file":    {[]byte{}, journal.Unknown},
		"only zeros":       {make([]byte, pages*pageBytes), journal.Unknown},
		"another journal":  {newCrashed(t).file(), journal.Unknown},
	} {
		m := c.with(s.file)
		c.requireNoticed(t, m, "")
		var through uint64
		if gap, ok := errors.AsType[*journal.GapError](m.lost[0]); ok {
			through = gap.Through
		}
		require.Equal(t, s.through, through, name)
	}
}

// The file repairs a store that has gone back, as far as it still has the records.
func TestAnOlderStore(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	m := c.with(c.file())
	require.NoError(t, m.store.DeleteRange(6, 6))
	require.True(t, isSameLog(c.log, readAll(t, m.open(t))))
	require.Empty(t, m.lost)

	m = c.with(c.file())
	require.NoError(t, m.store.DeleteRange(3, 6))
	c.requireNoticed(t, m, "has entry 6, but the log ends at entry 2")
}

// Someone puts back the file from before a leader replaced its entries.
func TestAnOldFileReturnsNoRecord(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	old := c.file()
	j := c.open(t)
	require.NoError(t, j.DeleteRange(9, 10))
	c.log = c.log[:8]

	require.Len(t, c.requireNoticed(t, c.with(old), "doesn't know this journal"), 8)
	require.NoError(t, j.Start())
	require.Len(t, c.requireNoticed(t, c.with(old), "belongs to another journal"), 8)
}

// No checksum covers the key of the generation.
func TestALostGenerationIsNoticed(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	c.store.generation = 0
	c.requireNoticed(t, c.with(c.file()), "has entries after entry 6")
}

// The node may refuse to start, and the file may have the only copy of some events.
func TestAStartThatFailsKeepsTheFile(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	m := c.with(c.file()[:pageBytes])
	m.before = func(step string) error { return errors.New("the disk was changed: " + step) }
	j, err := journal.Open(m.config())
	require.NoError(t, err)
	require.NoError(t, j.Close())
	require.Len(t, m.lost, 1)
}

func TestEvidenceStaysUntilTheLossIsOnRecord(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	m := c.with(c.file()[1:])
	m.before = func(step string) error { return errors.New("the disk was changed: " + step) }
	config, full := m.config(), errors.New("no space left on device")
	config.Lost = func(error) error { return full }
	_, err := journal.Open(config)
	require.Equal(t, full, err)
}

package rig

import (
	"cmp"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Variables that repeat a random run, and set a run's length.
const (
	SeedVariable    = "ONCELOG_SEED"
	MinutesVariable = "ONCELOG_MINUTES"
)

// Seed returns the seed from the environment, or a random seed.
func Seed(t *testing.T) uint64 {
	t.Helper()
	text := cmp.Or(os.Getenv(SeedVariable), os.Getenv("RAPID_SEED")) // CI derives the latter from the commit
	if text == "" {
		return uint64(rand.Uint32())
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	require.NoError(t, err, SeedVariable)
	return seed
}

// NumberFromEnv returns the number in an environment variable, or otherwise if the variable isn't set.
func NumberFromEnv(t *testing.T, variable string, otherwise int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	require.NoError(t, err, variable)
	require.Positive(t, n, variable)
	return n
}

// Between returns a random duration that is at least least and less than most.
func Between(random *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(random.Int64N(int64(most-least)))
}

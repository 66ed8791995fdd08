package testenv

import (
	"os"
	"strconv"
)

// rapidCases is how many cases package rapid draws by default.
const rapidCases = 100

// Cases returns how many random cases a test should try, if it tries n in CI. It scales n as the variable
// RAPID_CHECKS scales the tests that use package rapid. "make test" lowers that variable, except in CI.
func Cases(n int) int {
	checks, err := strconv.Atoi(os.Getenv("RAPID_CHECKS"))
	if err != nil {
		return n
	}
	return max(1, n*checks/rapidCases)
}

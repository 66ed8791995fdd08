package deploy_test

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheImageAndThePackageHaveNewerZonesThanGo(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{"Dockerfile": `ADD zoneinfo.tar.gz /usr/share/`, "debian/nfpm.yaml": `recommends: .*tzdata`} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Regexp(t, want, string(text))
	}
	packaging, err := os.ReadFile("debian/nfpm.yaml")
	require.NoError(t, err)
	require.NotRegexp(t, `depends: .*tzdata`, string(packaging), "dpkg -i must work on a slim system")
	rules, err := exec.CommandContext(t.Context(), "tar", "-xzOf", "zoneinfo.tar.gz", "zoneinfo/America/Vancouver").Output()
	require.NoError(t, err)
	zone, err := time.LoadLocationFromTZData("America/Vancouver", rules)
	require.NoError(t, err)
	require.Equal(t, 7, time.Date(2026, 12, 1, 0, 0, 0, 0, zone).UTC().Hour(), "the clocks stopped changing in 2026")
}

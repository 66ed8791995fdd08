package cgroup

import (
	"math"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestTheLowestCPUQuotaCounts(t *testing.T) {
	t.Parallel()
	type files map[string]string
	const (
		unit   = "0::/system.slice/oncelog.service\n"
		docker = "5:cpuset:/other\n4:cpu,cpuacct:/docker/1f\n0::/\n"
	)
	none := math.Inf(1)
	for name, c := range map[string]struct {
		groups string
		files  files
		want   float64
	}{
		"no controller":     {unit, nil, none},
		"no limit":          {unit, files{"system.slice/oncelog.service/cpu.max": "max 100000\n"}, none},
		"the container's":   {"0::/\n", files{"cpu.max": "50000 100000\n"}, 0.5},
		"unreadable values": {"0::/\nnonsense\n", files{"cpu.max": "50000 0\n"}, none},
		"the service's": {unit, files{
			"system.slice/cpu.max": "400000 100000\n", "system.slice/oncelog.service/cpu.max": "25000 10000\n",
		}, 2.5},
		"the slice's": {unit, files{
			"system.slice/cpu.max": "100000 100000\n", "system.slice/oncelog.service/cpu.max": "250000 100000\n",
		}, 1},
		"version 1, no limit": {docker, files{"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, none},
		"version 1, in a container": {docker, files{
			"cpu/cpu.cfs_quota_us": "50000\n", "cpu/cpu.cfs_period_us": "100000\n",
		}, 0.5},
		"version 1, the parent's": {docker, files{
			"cpu/docker/cpu.cfs_quota_us": "150000\n", "cpu/docker/cpu.cfs_period_us": "100000\n",
			"cpu/docker/1f/cpu.cfs_quota_us": "-1\n", "cpu/docker/1f/cpu.cfs_period_us": "100000\n",
			"cpu/other/cpu.cfs_quota_us": "1000\n", "cpu/other/cpu.cfs_period_us": "100000\n",
		}, 1.5},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.groups)}}
		for file, text := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text)}
		}
		require.InDelta(t, c.want, CPUQuota(root), 0, name)
	}
	require.True(t, math.IsInf(CPUQuota(fstest.MapFS{}), 1), "another system")
}

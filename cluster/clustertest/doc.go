// Package clustertest runs a real oncelog cluster inside a Go test, and breaks it on demand. It is to
// package cluster what httptest is to net/http, and needs no binary or container:
//
//	c := clustertest.Start(t)
//	service := billing.New(c.Client())
//	leader := c.Leader()
//	c.Crash(leader)
//	c.Restart(leader)
//	c.Isolate(c.Leader())
//	c.Slow(c.Follower())
//	c.Heal()
//	c.LoseNextReply()
//
// The example of [Start], in example_test.go, tests a function that must survive a lost reply and a crash.
//
// Each cluster has its own directory and loopback ports, so tests can use t.Parallel. One test binary can
// run about 60 clusters of three nodes at the same time.
//
// [WithService] tests a service that embeds its nodes: each replica starts, stops and crashes with its node.
//
// [Cluster.Add] and [Cluster.Retire] scale a cluster [WithMaxVoters], as an autoscaler or a rolling deployment does.
//
// [WithClock] starts the cluster at a date, and [Cluster.Advance] lets days or months pass in a moment.
//
// Inside [testing/synctest.Test], the cluster runs on virtual time, so time.Sleep(10 * time.Minute) lets a hold of ten
// minutes expire without the wait. The nodes then use a network in memory. A service that creates its own client
// reaches them with [Cluster.DialContext] or [Cluster.HTTPClient], which also work outside of synctest.Test.
//
// Methods fail the test instead of returning errors. As with t.Fatal, call them only from the goroutine
// of the test that started the cluster. The clients that they return are safe for concurrent use.
//
// When the test ends, the cluster brings all nodes back, checks that their copies agree, and stops. It
// prints the nodes' output only if the test has failed.
package clustertest

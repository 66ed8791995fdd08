// Package cluster runs several oncelog nodes on one machine, in this process or as separate
// processes. It can wait for conditions, check what the nodes have stored, and break the
// connections between them.
//
// Guarantees:
//   - A [Node] keeps its name, its addresses and its directory when it restarts.
//   - [Cluster.Close] ends every node. On Linux, the nodes also end if this process is
//     killed.
//   - A wait that times out reports the state of every node and the end of its output.
//
// The package talks to nodes only through their API. It doesn't restart a node that has ended.
//
// # Finding a test
//
// A test file's name begins with its subject, such as failover_, partition_ or erase_. Files that end
// in _long_test.go need "-tags long". Benchmarks are in bench_ files, and helper_ files contain only
// code that tests share.
//
// Start here for a promise of the manual. TestNemesis in random_faults_long_test.go also checks most
// of them under random faults, with the rules in the helper_history and history_ files.
//
//	stored, duplicate      exactly_once_concurrent_test.go     TestOneIDAtThreeNodesThroughALeaderChange
//	limits, holds          limits_and_holds_long_test.go       TestLimitsAndHoldsOutliveTheirLeaders
//	balances               limits_and_holds_long_test.go       TestLimitsAndHoldsOutliveTheirLeaders
//	expiry of holds        ../node/holds_test.go               TestAHoldExpiresInAnIdleCluster
//	exact totals           totals_long_test.go                 TestTotalsEqualThoseOfPostgreSQL
//	no response            partition_leader_test.go            TestRepliesLostAfterTheCommit
//	whole batches          ../node/ingest/whole_batch_test.go  TestABatchIsStoredCompletelyOrNotAtAll
//	order, positions       failover_killed_long_test.go        TestLargeBatchesStayInOrder
//	counters of /stats     exactly_once_under_load_test.go     TestLoadIsExact
//	linearizable reads     failover_reads_test.go              TestReadsOfAPausedLeaderAreNotFromThePast
//	one reader             failover_clients_test.go            TestClientsOutliveTheirLeaders
//	a team of workers      workers_python_long_test.go         TestPythonWorkersOutliveAWorkerAndTheLeader
//	erased events          erase_files_long_test.go            TestAnErasedPasswordIsInNoFile
//	overload               ../node/ingest/admission_test.go    TestProposerRefusesWhatWouldComeTooLate
//	bounded queues         ../node/slow_disk_test.go           TestASlowDiskFillsNoMemory
//	upgrades               upgrade_rolling_long_test.go        TestRollingUpgrade
//	a node dies            failover_killed_long_test.go        TestLeaderKilledAgainAndAgain
//	all nodes die          failover_killed_long_test.go        TestAllKilledInMidLoad
//	a disk is lost         restart_rolling_long_test.go        TestNodeGoneForGoodIsReplaced
//	a node is cut off      partition_leader_test.go            TestLeaderCutOff
//	power fails            ../node/power_test.go               TestPowerLossOfAllNodesLosesNothingAcknowledged
//	a disk is nearly full  ../node/disk_test.go                TestADiskThatIsNearlyFull
//	damaged files          ../node/damage_test.go              TestOneDamagedFileLosesNothing
//	one cluster stays one  fencing_old_machines_long_test.go   TestRestoreNextToOldMachines
//	a rolled-back disk     recovery_disk_rolled_back_test.go   TestADiskIsResetWhileItsPartnerRestarts
//
// # Causing a fault
//
// To start a cluster, call processes in main_test.go, or linked in partition_leader_test.go if its
// network must fail. Links carry only the Raft ports, so gossip and clients still get through.
// helper_versions_test.go builds earlier versions.
//
// The faults in the helper_nemesis files need "-tags long" and a cluster from newChaos in
// random_faults_long_test.go. Only with an odd seed can its clocks be set. Disk faults need strace,
// which delays a node's system calls or lets them fail.
//
//	crash a node       node.go                         Node.Kill
//	crash all nodes    cluster.go                      Cluster.Kill
//	freeze a node      node.go                         Node.Pause
//	partition          links.go                        Links.Isolate
//	cut two nodes      links.go                        Links.Cut
//	one-way partition  links.go                        Links.Silence
//	slow network       faultnet/link.go                Link.Delay
//	lost replies       faultnet/link.go                Link.LoseReplies
//	busy CPU           failover_busy_cpu_long_test.go  startBusy
//	wrong clock        helper_nemesis_clock_test.go    nemesis.setClock
//	slow disk          helper_nemesis_disk_test.go     slowDisk
//	failing disk       helper_nemesis_disk_test.go     failingDisk
//	full disk          helper_nemesis_disk_test.go     fullDisk
//	hung disk          helper_nemesis_disk_test.go     hungDisk
//	damaged file       helper_nemesis_damage_test.go   nemesis.damage
//	lost disk          helper_nemesis_members_test.go  nemesis.wipe
//	rolled-back disk   helper_nemesis_copies_test.go   nemesis.setBack
//	copied directory   helper_nemesis_copies_test.go   nemesis.clone
package cluster
